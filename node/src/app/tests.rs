//! Checks that the examples in WIRE.md match this version's encoding byte for byte.

use super::{
    Failure, Io, Parts, Session,
    broadcast::RelayFrame,
    requests::encode_response,
    stream_type::{self, Header},
    streams::encode_grant,
};
use crate::{
    Topic, limits::REQUEST_MAX, transport::tests::wire::assert_wire_vector, types::flow::Flow,
};
use bytes::Bytes;
use ifrit_core::{MemberId, records::RunId};

impl Session<'_> {
    /// Gives a test direct access to the session's components.
    pub(super) fn with<R>(&mut self, f: impl FnOnce(&mut Parts, &mut Io<'_>) -> R) -> R {
        f(self.parts, &mut self.io)
    }
}

#[test]
fn stream_encodings_match_wire_md() {
    let of = RunId { author: MemberId([1; 32]), run: 1_767_225_600_015, topic: [0; 8] };
    let tagged = |tag: u8, rest: &[u8]| [&[tag], rest].concat();
    let header = |stream_type, topic, waits| {
        let flow = Flow { stream_type, topic: Topic::new(topic).expect("topic is valid") };
        Header { flow, len: 5, waits }.encode()
    };
    let request = |stream_type, topic| [&header(stream_type, topic, false)[..], b"hello"].concat();
    assert_wire_vector("stream request", &request(stream_type::REQUEST, ""));
    assert_wire_vector("stream topic-request", &request(stream_type::REQUEST, "stock"));
    assert_wire_vector("stream gossip", &request(stream_type::GOSSIP, ""));
    assert_wire_vector("stream echo", &request(stream_type::ECHO, ""));
    assert_wire_vector("stream waiting-request", &header(stream_type::REQUEST, "", true));
    assert_wire_vector("stream messages", &tagged(stream_type::MESSAGES, b"hello"));
    assert_wire_vector(
        "stream relay",
        &tagged(stream_type::RELAY, &RelayFrame::Tips(vec![[9; 8]]).encode()),
    );
    assert_wire_vector("stream credit", &tagged(stream_type::CREDIT, &encode_grant(4, 65_536)));

    let response = |response| {
        let (first, rest) = encode_response(response);
        tagged(first, &rest)
    };
    assert_wire_vector("answer body", &response(Ok(Bytes::from_static(b"world"))));
    assert_wire_vector("answer failure", &response(Err(Failure::new(404, "no such key"))));
    assert_wire_vector("answer continue", &[stream_type::REPLY_CONTINUE]);
    assert_wire_vector("answer too-large", &response(Ok(vec![0; REQUEST_MAX + 1].into())));

    assert_wire_vector(
        "relay range",
        &RelayFrame::Range { run_id: of, first: 3, next: 5, tip: [9; 8], is_start: true }.encode(),
    );
    assert_wire_vector("relay body", &RelayFrame::Body(7, b"a broadcast".to_vec()).encode());
    assert_wire_vector("relay pull", &RelayFrame::Pull { run_id: of, first: 3, next: 5 }.encode());
    assert_wire_vector("relay confirm", &RelayFrame::Confirm { run_id: of }.encode());
    assert_wire_vector("relay delivered", &RelayFrame::Delivered { run_id: of, next: 5 }.encode());
    assert_wire_vector("relay ask-age", &RelayFrame::AskAge.encode());
    assert_wire_vector("relay age", &RelayFrame::Age(7).encode());
    assert_wire_vector("relay again", &RelayFrame::Again.encode());
    assert_wire_vector("relay tips", &RelayFrame::Tips(vec![[9; 8]]).encode());
    assert_wire_vector("relay unknown", &RelayFrame::Unknown(vec![[9; 8]]).encode());
}
