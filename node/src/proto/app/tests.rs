//! The examples in WIRE.md are what this version sends, byte for byte.

use super::{
    Failure, Io, Parts, Purpose, Session, broadcast::RelayFrame, requests::encode_response, stream_type,
    streams::encode_grant,
};
use crate::{limits::REQUEST_MAX, proto::transport::tests::wire::assert_shown};
use bytes::Bytes;
use ifrit_core::{MemberId, records::RunId};

impl Session<'_> {
    /// Gives a test direct access to the components.
    pub(super) fn with<R>(&mut self, f: impl FnOnce(&mut Parts, &mut Io<'_>) -> R) -> R {
        f(self.parts, &mut self.io)
    }
}

#[test]
fn streams_are_what_the_page_shows() {
    let of = RunId { author: MemberId([1; 32]), run: 1_767_225_600_015 };
    let opened = |tag: u8, rest: &[u8]| [&[tag], rest].concat();
    assert_shown("stream request", &opened(Purpose::Request.stream_type(), b"hello"));
    assert_shown("stream gossip", &opened(Purpose::Gossip.stream_type(), b"hello"));
    assert_shown("stream echo", &opened(Purpose::Echo.stream_type(), b"hello"));
    assert_shown("stream messages", &opened(stream_type::MESSAGES, b"hello"));
    assert_shown("stream relay", &opened(stream_type::RELAY, &RelayFrame::Tips(vec![[9; 8]]).encode()));
    assert_shown("stream credit", &opened(stream_type::CREDIT, &encode_grant(4, 65_536)));

    let answer = |answer| {
        let (first, rest) = encode_response(answer);
        opened(first, &rest)
    };
    assert_shown("answer body", &answer(Ok(Bytes::from_static(b"world"))));
    assert_shown("answer failure", &answer(Err(Failure::new(404, "no such key"))));
    assert_shown("answer too-large", &answer(Ok(vec![0; REQUEST_MAX + 1].into())));

    assert_shown("relay range", &RelayFrame::Range { of, first: 3, next: 5, tip: [9; 8] }.encode());
    assert_shown("relay body", &RelayFrame::Body(b"a broadcast".to_vec()).encode());
    assert_shown("relay pull", &RelayFrame::Pull { of, from: 3, count: 2 }.encode());
    assert_shown("relay again", &RelayFrame::Again.encode());
    assert_shown("relay tips", &RelayFrame::Tips(vec![[9; 8]]).encode());
    assert_shown("relay unknown", &RelayFrame::Unknown(vec![[9; 8]]).encode());
}
