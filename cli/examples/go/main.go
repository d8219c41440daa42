// Reimplements the README of the Go library joonnna/ifrit on an agent: it lists the members, sends a
// message to a random one, handles messages, gossips to all, and signs. Standard library only.
//
// Run it beside each of at least two agents, with a different port for each:
//
//	ifrit agent --dir node1 --app http://127.0.0.1:9001 --app-concurrency 64 &
//	go run main.go node1/control.sock 127.0.0.1:9001
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

// Agent is a client of the agent's API.
type Agent struct{ http.Client }

func dial(socket string) *Agent {
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	return &Agent{http.Client{Transport: &http.Transport{DialContext: connect}}}
}

// call returns the response body, and also decodes it into result unless that is nil.
func (a *Agent) call(method, path, body string, result any) ([]byte, error) {
	request, err := http.NewRequest(method, "http://localhost/v1/"+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := a.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return nil, err
	case response.StatusCode >= 300:
		return nil, fmt.Errorf("%s: %s", response.Status, data)
	case result != nil:
		return data, json.Unmarshal(data, result)
	}
	return data, nil
}

// handle replaces RegisterMsgHandler and RegisterGossipHandler. The agent has authenticated the sender.
func handle(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	from := r.Header.Get("Ifrit-From")
	switch r.Header.Get("Ifrit-Kind") {
	case "request":
		fmt.Fprintf(w, "hello %s", from)
	case "broadcast":
		fmt.Printf("broadcast from %s: %q\n", from, body)
	case "missed":
		fmt.Printf("missed %s broadcasts\n", r.Header.Get("Ifrit-Missed"))
	default:
		http.Error(w, "not from the agent", http.StatusBadRequest)
	}
}

func greet(agent *Agent) error {
	var members []struct {
		ID string
		Me bool
	}
	if _, err := agent.call("GET", "members?state=live&state=accused", "", &members); err != nil {
		return err
	}
	var peers []string
	for _, member := range members {
		if !member.Me {
			peers = append(peers, member.ID)
		}
	}
	if len(peers) == 0 {
		return fmt.Errorf("no peer yet")
	}

	peer := peers[rand.Intn(len(peers))]
	reply, err := agent.call("POST", "members/"+peer+"/request", "hello", nil)
	if err != nil {
		return err
	}
	fmt.Printf("reply from %s: %q\n", peer, reply)

	if _, err := agent.call("POST", "broadcast", "hello all", nil); err != nil {
		return err
	}

	var signed struct{ Member, Signature string }
	if _, err := agent.call("POST", "sign", "a contract", &signed); err != nil {
		return err
	}
	var verified struct{ Status string }
	path := "verify?member=" + signed.Member + "&signature=" + signed.Signature
	if _, err := agent.call("POST", path, "a contract", &verified); err != nil {
		return err
	}
	fmt.Println("signature:", verified.Status)
	return nil
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: main SOCKET LISTEN")
	}
	agent := dial(os.Args[1])
	go func() {
		for err := greet(agent); err != nil; err = greet(agent) {
			log.Printf("%v; retrying", err)
			time.Sleep(time.Second)
		}
	}()
	log.Fatal(http.ListenAndServe(os.Args[2], http.HandlerFunc(handle)))
}
