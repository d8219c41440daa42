//! Checks that the examples in docs/internals/wire.md match this version's encoding byte for byte.

use super::{
    Failure, Io, Parts, Session,
    broadcast::BroadcastFrame,
    requests::encode_response,
    stream_type::{self, Header},
    streams::encode_grant,
};
use crate::{
    Topic, limits::REQUEST_MAX, transport::tests::wire::assert_wire_vector, types::flow::Flow,
};
use bytes::Bytes;
use ifrit_core::{MemberId, records::SeriesId};

impl Session<'_> {
    /// Gives a test direct access to the session's components.
    pub(super) fn with<R>(&mut self, f: impl FnOnce(&mut Parts, &mut Io<'_>) -> R) -> R {
        f(self.parts, &mut self.io)
    }
}

#[test]
fn stream_encodings_match_wire_md() {
    let of = SeriesId { author: MemberId([1; 32]), generation: 1_767_225_600_015, topic: [0; 8] };
    let tagged = |tag: u8, rest: &[u8]| [&[tag], rest].concat();
    let header = |stream_type, topic, waits| {
        let flow = Flow { stream_type, topic: Topic::new(topic).expect("topic is valid") };
        Header { flow, len: 5, waits, time: std::time::Duration::from_secs(10) }.encode()
    };
    let request = |stream_type, topic| [&header(stream_type, topic, false)[..], b"hello"].concat();
    assert_wire_vector("stream request", &request(stream_type::REQUEST, ""));
    assert_wire_vector("stream topic-request", &request(stream_type::REQUEST, "stock"));
    assert_wire_vector("stream gossip", &request(stream_type::GOSSIP, ""));
    assert_wire_vector("stream echo", &request(stream_type::ECHO, ""));
    assert_wire_vector("stream waiting-request", &header(stream_type::REQUEST, "", true));
    assert_wire_vector("stream messages", &tagged(stream_type::MESSAGES, b"hello"));
    assert_wire_vector(
        "stream broadcast",
        &tagged(stream_type::BROADCAST, &BroadcastFrame::Tips(vec![[9; 8]]).encode()),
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
        "broadcast range",
        &BroadcastFrame::Range { series_id: of, first: 3, next: 5, tip: [9; 8], is_start: true }
            .encode(),
    );
    assert_wire_vector(
        "broadcast body",
        &BroadcastFrame::Body(7, b"a broadcast".to_vec()).encode(),
    );
    assert_wire_vector(
        "broadcast pull",
        &BroadcastFrame::Pull { series_id: of, first: 3, next: 5 }.encode(),
    );
    assert_wire_vector("broadcast confirm", &BroadcastFrame::Confirm { series_id: of }.encode());
    assert_wire_vector(
        "broadcast delivered",
        &BroadcastFrame::Delivered { series_id: of, next: 5 }.encode(),
    );
    assert_wire_vector("broadcast ask-age", &BroadcastFrame::AskAge.encode());
    assert_wire_vector("broadcast age", &BroadcastFrame::Age(7).encode());
    assert_wire_vector("broadcast again", &BroadcastFrame::Again.encode());
    assert_wire_vector("broadcast tips", &BroadcastFrame::Tips(vec![[9; 8]]).encode());
    assert_wire_vector("broadcast unknown", &BroadcastFrame::Unknown(vec![[9; 8]]).encode());
}
