//! A minimal DNS client.

use domain::{
    base::{Message, MessageBuilder, Name, Rtype, iana::Rcode, name::ParsedName},
    rdata::AllRecordData,
};
use std::{
    io::{Read, Write},
    net::{Ipv4Addr, UdpSocket},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) rcode: Rcode,
    pub(crate) is_truncated: bool,
    /// The data of each answer, as in a zone file, sorted.
    pub(crate) records: Vec<String>,
    pub(crate) ttl_max: u32,
}

pub(crate) fn query(name: &str, rtype: Rtype) -> Vec<u8> {
    let mut builder = MessageBuilder::new_vec().question();
    builder.header_mut().set_rd(true);
    builder.push((name.parse::<Name<Vec<u8>>>().unwrap(), rtype)).unwrap();
    builder.finish()
}

fn socket(port: u16, timeout: Duration) -> UdpSocket {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    socket.connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    socket.set_read_timeout(Some(timeout)).unwrap();
    socket
}

pub(crate) fn udp(port: u16, name: &str, rtype: Rtype) -> Answer {
    let (socket, mut response) = (socket(port, super::TIMEOUT), [0; 4096]);
    socket.send(&query(name, rtype)).unwrap();
    let len = socket.recv(&mut response).unwrap();
    assert!(len <= 512, "{len} bytes without EDNS");
    parse(&response[..len])
}

pub(crate) fn tcp(port: u16, name: &str, rtype: Rtype) -> Answer {
    let (mut stream, query, mut len) =
        (super::http::connect(port).unwrap(), query(name, rtype), [0; 2]);
    stream.write_all(&[&(query.len() as u16).to_be_bytes(), &query[..]].concat()).unwrap();
    stream.read_exact(&mut len).unwrap();
    let mut response = vec![0; u16::from_be_bytes(len).into()];
    stream.read_exact(&mut response).unwrap();
    parse(&response)
}

fn parse(bytes: &[u8]) -> Answer {
    let message = Message::from_octets(bytes).unwrap();
    let answers = message.answer().unwrap().limit_to::<AllRecordData<_, ParsedName<_>>>();
    let answers: Vec<_> = answers.map(Result::unwrap).collect();
    let mut records: Vec<_> = answers.iter().map(|record| record.data().to_string()).collect();
    records.sort();
    Answer {
        rcode: message.header().rcode(),
        is_truncated: message.header().tc(),
        records,
        ttl_max: answers.iter().map(|record| record.ttl().as_secs()).max().unwrap_or(0),
    }
}

/// Keeps `window` SRV queries in flight until `stop` is set. Returns the number of responses that
/// had answers.
pub(crate) fn flood(port: u16, name: &str, window: usize, stop: &AtomicBool) -> u64 {
    let (socket, query) = (socket(port, Duration::from_millis(200)), query(name, Rtype::SRV));
    let (mut response, mut count, mut missing) = ([0; 4096], 0, window);
    while !stop.load(Ordering::Relaxed) {
        for _ in 0..missing {
            socket.send(&query).unwrap();
        }
        let received = socket
            .recv(&mut response)
            .ok()
            .and_then(|len| Message::from_octets(&response[..len]).ok());
        missing = if received.is_some() { 1 } else { window };
        count += u64::from(received.is_some_and(|message| message.header_counts().ancount() > 0));
    }
    count
}
