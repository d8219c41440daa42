#!/usr/bin/env python3
"""Decodes the examples in docs/internals/wire.md and prints them field by field.

This decoder is based only on that document, and shares no code with Ifrit.

    python3 tests/wire/decode.py docs/internals/wire.md                  decode all examples in the document
    python3 tests/wire/decode.py docs/internals/wire.md 'frame x' 09     decode the given bytes, to add an example
"""

import re
import sys
from hashlib import sha256
from ipaddress import ip_address

CLUSTER = bytes([3] * 32)
RINGS = 23

DOMAINS = {1: "note", 2: "accusation", 3: "revocations", 4: "broadcast", 5: "application", 6: "values", 7: "probe", 8: "answer"}
FLAGS = {1: "leaving", 2: "draining", 4: "answers", 8: "will"}
CAUSES = {0: "other", 1: "signal", 2: "exit", 3: "out-of-memory"}
FRAMES = {
    1: "hello", 2: "records", 3: "announce", 4: "want", 5: "sync-request", 6: "sync-response", 7: "redirect", 8: "clock",
    9: "clock-request", 10: "packed", 11: "list-versions", 12: "revocations", 13: "up-to-date", 14: "values-announce",
    15: "values-want", 16: "values", 17: "values-sync-request", 18: "values-sync-response",
    21: "message", 22: "message-part", 23: "message-accepted", 24: "message-refused", 25: "values-push",
    26: "message-close", 27: "alarm",
}
DATAGRAMS = {1: "ping", 2: "pong", 3: "quiet-ping", 4: "packet"}
LANES = {0: "urgent", 1: "records", 2: "sync", 3: "app"}
STREAMS = {1: "request", 2: "messages", 3: "gossip", 4: "broadcast", 5: "echo", 6: "credit"}
STREAMS |= {128 + number: f"topic-{STREAMS[number]}" for number in (1, 2)}
ANSWERS = {0: "body", 1: "failure", 2: "too-large", 3: "continue"}
BROADCAST_FRAMES = {
    1: "range", 2: "body", 3: "pull", 4: "again", 5: "tips", 6: "unknown", 7: "confirm", 8: "delivered", 9: "ask-age",
    10: "age",
}
PRESETS = {1: "lan", 2: "wan", 3: "local"}
NODES = {0: "same", 1: "members", 2: "children"}


class Reader:
    """Reads fields from a byte string and records a line of output for each."""

    def __init__(self, data):
        self.data, self.at, self.lines = data, 0, []

    def left(self):
        return len(self.data) - self.at

    def take(self, size, name, value=None):
        raw = self.data[self.at : self.at + size]
        if len(raw) < size:
            raise ValueError(f"{name}: {size} bytes expected, {len(raw)} left")
        self.at += size
        text = [name] if value is None else [name, str(value(raw))]
        for start in range(0, size, 32):
            self.lines.append("  ".join([raw[start : start + 32].hex().ljust(16), " ".join(text)]).rstrip())
            text = []
        return raw

    def number(self, size, name, names=None):
        read = lambda raw: int.from_bytes(raw, "big")
        return read(self.take(size, name, lambda raw: names[read(raw)] if names else read(raw)))

    def varint(self, name, names=None):
        size = 1
        while self.data[self.at + size - 1] & 0x80:
            size += 1
        read = lambda raw: sum((byte & 0x7F) << 7 * at for at, byte in enumerate(raw))
        return read(self.take(size, name, lambda raw: names[read(raw)] if names else read(raw)))

    def bytes(self, name):
        self.take(self.varint("length"), name)

    def bool(self, name):
        return self.number(1, name, {0: "no", 1: "yes"}) == 1

    def option(self, name):
        return self.number(1, name, {0: "none", 1: "some"}) == 1

    def text(self, size, name):
        self.take(size, name, lambda raw: f'"{raw.decode()}"')

    def items(self):
        return range(self.varint("count"))

    def computed(self, name, value):
        self.lines.append(f"= {name} {value}")


# ---- records ----------------------------------------------------------------------------------------------------------


def record(r, key):
    version = r.number(1, "version")
    domain = DOMAINS[r.number(1, "domain", DOMAINS)]
    r.take(8, "cluster")
    if domain in ("probe", "answer"):
        return probe(r, domain, key)
    end = len(r.data) - 64
    if domain == "note":
        note(r, end)
    elif domain == "accusation":
        r.take(32, "accused")
        r.number(8, "epoch")
        r.number(1, "ring")
        r.take(32, "accuser")
    elif domain == "revocations":
        r.number(8, "sequence")
        for _ in range(r.number(2, "count")):
            r.take(32, "id")
            r.number(8, "until")
        if version == 2:
            r.take(end - r.at, "bundle")
    elif domain == "broadcast":
        r.take(32, "author")
        for name in ["generation", "sequence", "time"]:
            r.number(8, name)
        r.take(r.number(4, "length"), "content")
        r.text(end - r.at, "topic")
    elif domain == "application":
        r.take(32, "id")
        r.take(r.number(8, "length"), "content")
    elif domain == "values":
        r.take(32, "id")
        r.number(8, "number")
        r.number(8, "floor")
        r.take(32, "pairs")
    body, signature = r.data[: r.at], r.take(64, "signature")
    r.computed("hash", sha256(b"ifrit record 1" + body).hexdigest())
    r.computed("signature", "good" if is_signed(body, signature, key) else "bad")


def probe(r, domain, key):
    member, nonce = r.take(8, "member"), r.take(16, "nonce")
    if domain == "probe":
        r.number(8, "generation")
        r.take(8, "observer")
        return r.take(r.left(), "padding")
    # An answer signs the generation from its probe, but does not carry it. This is the example probe's generation.
    generation, statement = (1767225599985).to_bytes(8, "big"), r.data[r.at : r.at + 8]
    r.number(8, "values")
    index, signature = r.number(1, "index"), r.take(64, "signature")
    root = sha256(b"ifrit answer leaf 1" + nonce + generation).digest()[:16]
    while r.left():
        sibling = r.take(16, "sibling")
        root = sha256(b"ifrit answer node 1" + (sibling + root if index & 1 else root + sibling)).digest()[:16]
        index >>= 1
    # The signature covers the full id. Each id in the examples repeats one byte, so it is four times the short id.
    r.computed("signature", "good" if is_signed(r.data[:10] + member * 4 + statement + root, signature, key) else "bad")


def note(r, end):
    r.take(32, "id")
    r.number(8, "epoch")
    r.take(1, "flags", lambda raw: " ".join(name for bit, name in FLAGS.items() if raw[0] & bit) or "none")
    is_off = lambda raw, ring: not raw[ring // 8] >> ring % 8 & 1
    off = lambda raw: " ".join(str(ring) for ring in range(RINGS) if is_off(raw, ring)) or "none"
    r.take((RINGS + 7) // 8, "mask", off)
    for _ in range(r.number(1, "addresses")):
        r.take({4: 7, 6: 19}[r.data[r.at]], "address", address)
    r.take(r.number(2, "length"), "tags")
    while r.at < end:
        field = r.number(1, "field")
        if field in (2, 3):
            r.number(r.number(1, "length"), {2: "generation", 3: "values"}[field])
        elif field == 1:
            r.take(r.number(1, "length"), "cause", lambda raw: f"{CAUSES.get(raw[0], 'other')} {raw[1]}")
        else:
            r.take(r.number(1, "length"), "content")


def address(raw):
    ip, port = ip_address(raw[1:-2]), int.from_bytes(raw[-2:], "big")
    return f"{ip}:{port}" if raw[0] == 4 else f"[{ip}]:{port}"


def params(r):
    r.number(1, "version")
    r.take(32, "cluster")
    r.number(1, "rings")
    for name in ["members", "attackers", "risk"]:
        r.number(4, name)
    r.number(1, "preset", PRESETS)
    for name in ["patience", "lease", "max-skew", "rate"]:
        r.number(4, name)


def pairs(r):
    while r.left():
        r.text(r.number(1, "length"), "key")
        r.number(8, "number")
        size = r.number(2, "length")
        if size != 65535:
            r.take(size, "value")


# ---- frames -----------------------------------------------------------------------------------------------------------


def frame(r):
    kind = FRAMES[r.number(1, "frame", FRAMES)]
    if kind == "hello":
        for name in ["minor", "features", "skippable-at"]:
            r.varint(name)
    elif kind == "records":
        for _ in r.items():
            r.take(32, "id")
            for name in ["certificate", "note"]:
                if r.option(name):
                    r.bytes(name)
            for _ in r.items():
                r.bytes("accusation")
    elif kind in ("announce", "redirect"):
        for _ in r.items():
            r.take(8, "member")
            r.take(8, "records")
    elif kind == "want":
        for _ in r.items():
            r.take(8, "member")
            r.varint("epoch")
            r.take(8, "note")
            r.bool("certificate")
            if r.option("accusations"):
                for _ in r.items():
                    r.take(4, "accusation")
    elif kind in ("sync-request", "values-sync-request"):
        for _ in r.items():
            node(r)
            r.take(16, "digest")
    elif kind in ("sync-response", "values-sync-response"):
        for _ in r.items():
            node(r)
            answer = NODES[r.varint("answer", NODES)]
            if answer == "members":
                for _ in r.items():
                    r.take(32, "id")
                    r.take(16, "records")
            elif answer == "children":
                r.take(256, "children")
    elif kind == "clock":
        r.varint("time")
    elif kind == "packed":
        size = r.number(2, "length")
        unpacked = unpack(r.take(r.left(), "block"))
        assert len(unpacked) == size
        r.computed("frame", sha256(unpacked).hexdigest())
    elif kind == "list-versions":
        for _ in range(r.varint("count")):
            r.varint("sequence")
            r.take(8, "hash")
    elif kind == "revocations":
        r.bytes("list")
    elif kind in ("up-to-date", "alarm"):
        for _ in r.items():
            r.take(8, "member")
    elif kind in ("values-announce", "values-want"):
        for _ in r.items():
            r.take(8, "member")
            r.varint("number")
            r.take(16, "hash")
    elif kind.startswith("message"):
        r.number(4, "sequence")
        if kind in ("message", "message-part"):
            r.take(r.left(), "content")
    elif kind in ("values", "values-push"):
        if kind == "values-push":
            r.varint("base")
        r.bytes("head")
        r.bool("whole")
        r.bytes("pairs")


def node(r):
    r.take((r.number(1, "nibbles") + 1) // 2, "prefix")


def unpack(block):
    """Decompresses one LZ4 block."""
    at, out = 0, bytearray()

    def length(nibble):
        nonlocal at
        size = nibble
        while nibble == 15:
            size += block[at]
            at += 1
            if block[at - 1] < 255:
                break
        return size

    while True:
        token = block[at]
        at += 1
        size = length(token >> 4)
        out += block[at : at + size]
        at += size
        if at == len(block):
            return bytes(out)
        offset = int.from_bytes(block[at : at + 2], "little")
        at += 2
        for _ in range(length(token & 15) + 4):
            out.append(out[-offset])


def datagram(r):
    if DATAGRAMS[r.number(1, "datagram", DATAGRAMS)] == "packet":
        return r.take(r.left(), "packet")
    r.number(8, "token")
    r.take(16, "view")
    if r.left():
        r.take(4, "values")


# ---- links and streams ------------------------------------------------------------------------------------------------


def lane(r):
    r.number(1, "lane", LANES)
    while r.left():
        r.take(r.number(4, "length"), "frame")


def packet(r):
    words = {}
    for number, name in enumerate(["knock", "knock-answer"]):
        word = bytearray(sha256(b"ifrit knock 1" + CLUSTER + bytes([number])).digest()[:8])
        word[0] = 64 + word[0] // 4
        words[bytes(word)] = name
    r.take(8, "packet", lambda raw: words[raw])
    r.take(8, "cookie")


def stream(r):
    kind = STREAMS[r.number(1, "stream", STREAMS)]
    if kind.startswith("topic-"):
        r.text(r.number(1, "length"), "topic")
    if kind.endswith(("request", "gossip", "echo")):
        size = r.number(4, "size")
        r.number(4, "time")
        if size < 1 << 31:
            r.take(size, "content")
    elif kind == "broadcast":
        broadcast(r)
    elif kind == "credit":
        while r.left():
            r.number(8, "stream")
            r.number(8, "limit")
    else:
        r.take(r.left(), "content")


def answer(r):
    kind = ANSWERS[r.number(1, "answer", ANSWERS)]
    if kind == "body":
        r.take(r.left(), "content")
    elif kind == "failure":
        r.number(4, "code")
        r.text(r.left(), "text")


def broadcast(r):
    while r.left():
        kind = BROADCAST_FRAMES[r.number(1, "frame", BROADCAST_FRAMES)]
        end = r.number(4, "length") + r.at
        if kind in ("range", "pull", "confirm", "delivered"):
            r.take(32, "author")
            r.number(8, "generation")
            r.take(8, "topic")
        if kind in ("range", "pull"):
            r.number(8, "first")
        if kind in ("range", "pull", "delivered"):
            r.number(8, "next")
        if kind == "range":
            r.take(8, "tip")
            r.bool("start")
        elif kind == "age":
            r.number(8, "age")
        elif kind == "body":
            r.number(4, "age")
            r.take(end - r.at, "broadcast")
        while r.at < end:
            r.take(8, "tip")


def hashed(r, name):
    r.take(len(f"ifrit {name} 1"), "text", lambda raw: f'"{raw.decode()}"')
    if name == "ring":
        r.take(32, "cluster")
        r.number(1, "ring")
    r.take(32, "id")
    if name == "leaf":
        r.take(32, "certificate")
        r.take(32, "note")
        while r.left():
            r.take(32, "accusation")
    elif name == "bucket":
        r.take(32, "leaf")
    r.computed("hash", sha256(r.data).hexdigest())


# ---- signatures: ECDSA on P-256 ---------------------------------------------------------------------------------------

P = 2**256 - 2**224 + 2**192 + 2**96 - 1
ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
BASE = (
    0x6B17D1F2E12C4247F8BCE6E563A440F277037D812DEB33A0F4A13945D898C296,
    0x4FE342E2FE1A7F9B8EE7EB4A7C0F9E162BCE33576B315ECECBB6406837BF51F5,
)


def add(a, b):
    if a is None or b is None:
        return a or b
    if a[0] == b[0] and (a[1] + b[1]) % P == 0:
        return None
    slope = 3 * (a[0] * a[0] - 1) * pow(2 * a[1], -1, P) if a == b else (b[1] - a[1]) * pow(b[0] - a[0], -1, P)
    x = (slope * slope - a[0] - b[0]) % P
    return x, (slope * (a[0] - x) - a[1]) % P


def times(number, point):
    total = None
    while number:
        if number & 1:
            total = add(total, point)
        number, point = number >> 1, add(point, point)
    return total


def is_signed(body, signature, key):
    r, s = int.from_bytes(signature[:32], "big"), int.from_bytes(signature[32:], "big")
    if not (0 < r < ORDER and 0 < s <= ORDER // 2):
        return False
    inverse, digest = pow(s, -1, ORDER), int.from_bytes(sha256(body).digest(), "big")
    point = add(times(digest * inverse % ORDER, BASE), times(r * inverse % ORDER, key))
    return point is not None and point[0] % ORDER == r


# ---- document ---------------------------------------------------------------------------------------------------------


def decode(name, data, key):
    kind, _, rest = name.partition(" ")
    r = Reader(data)
    if kind == "record":
        record(r, key)
    elif kind == "hash":
        hashed(r, rest)
    else:
        readers = [params, pairs, frame, datagram, lane, packet, stream, answer, broadcast]
        next(reader for reader in readers if reader.__name__ == kind)(r)
    if r.left():
        raise ValueError(f"{name}: {r.left()} bytes left over")
    return "\n".join([f"```vector {name}", *r.lines, "```\n"])


def main(path, *other):
    page = open(path, encoding="utf-8").read()
    point = bytes.fromhex(re.search(r"^04([0-9a-f]{128})$", page, re.M)[1])
    key = (int.from_bytes(point[:32], "big"), int.from_bytes(point[32:], "big"))
    if other:
        return print(decode(other[0], bytes.fromhex(other[1]), key))
    for name, lines in re.findall(r"^```vector (.*?)\n(.*?)^```$", page, re.M | re.S):
        words = [line.split()[0] for line in lines.splitlines() if not line.startswith("=")]
        print(decode(name, bytes.fromhex("".join(words)), key))


if __name__ == "__main__":
    main(*sys.argv[1:])
