//! Compression for record frames, which are redundant: certificates from one CA are similar, and
//! each record repeats its owner's id.
//!
//! A packed frame consists of a tag, the unpacked length (2 bytes), and the frame as a single [LZ4
//! block](https://github.com/lz4/lz4/blob/dev/doc/lz4_Block_format.md). It never mixes secrets with
//! peer-controlled data. Unpacking produces at most [`FRAME_MAX`] bytes in a single pass.
//!
//! No library is used, because the output must be identical on all platforms. LZ4 leaves match
//! selection to the encoder, and existing encoders select matches differently depending on the word
//! size.

use crate::{codes::FRAME_PACKED, limits::FRAME_MAX};
use alloc::{borrow::Cow, vec::Vec};

const _: () = assert!(FRAME_MAX <= 1 << 16, "frame offsets must fit in 16 bits");

/// Minimum length of a frame that is worth packing.
const PACK_THRESHOLD: usize = 256;
/// Minimum match length.
const MIN_MATCH: usize = 4;
/// LZ4 requires a block to end with literals, and forbids matches that start near the end.
const MATCH_START_MARGIN: usize = 12;
const LAST_LITERALS: usize = 5;
/// Base-2 logarithm of the hash table size.
const TABLE_BITS: u32 = 12;
/// Nibble value indicating that the length continues in the following bytes.
const EXTENDED_LEN: usize = 15;

/// A repetition of `len` bytes that start `offset` bytes earlier.
#[derive(Clone, Copy)]
struct Match {
    offset: usize,
    len: usize,
}

/// Packs a frame if that makes it shorter.
pub(crate) fn pack(frame: Vec<u8>) -> Vec<u8> {
    let Ok(len) = u16::try_from(frame.len()) else { return frame };
    if frame.len() < PACK_THRESHOLD {
        return frame;
    }

    let mut out = Vec::with_capacity(frame.len());
    out.push(FRAME_PACKED);
    out.extend(len.to_be_bytes());
    compress(&frame, &mut out);

    if out.len() < frame.len() { out } else { frame }
}

fn compress(frame: &[u8], out: &mut Vec<u8>) {
    // The last position at which each hash of four bytes was seen.
    let mut table = alloc::vec![0u16; 1 << TABLE_BITS];
    let mut at = 1;
    let mut literals_start = 0;

    while at + MATCH_START_MARGIN < frame.len() {
        let slot = &mut table[bucket(&frame[at..])];
        let earlier = usize::from(*slot);
        *slot = at as u16;
        if earlier >= at || frame[earlier..earlier + MIN_MATCH] != frame[at..at + MIN_MATCH] {
            at += 1;
            continue;
        }

        let max_len = frame.len() - LAST_LITERALS - at;
        let len =
            (MIN_MATCH..max_len).find(|i| frame[earlier + i] != frame[at + i]).unwrap_or(max_len);
        write_sequence(&frame[literals_start..at], Some(Match { offset: at - earlier, len }), out);
        at += len;
        literals_start = at;
    }

    write_sequence(&frame[literals_start..], None, out);
}

/// Hashes the first four bytes to an index into the table.
fn bucket(bytes: &[u8]) -> usize {
    let word = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
    (word.wrapping_mul(2_654_435_761) >> (32 - TABLE_BITS)) as usize
}

/// Writes literals followed by a match. The last sequence has no match.
fn write_sequence(literals: &[u8], copy: Option<Match>, out: &mut Vec<u8>) {
    let extra_len = copy.map_or(0, |copy| copy.len - MIN_MATCH);
    let token = (literals.len().min(EXTENDED_LEN) << 4) | extra_len.min(EXTENDED_LEN);
    out.push(token as u8);

    write_extended_len(literals.len(), out);
    out.extend_from_slice(literals);

    if let Some(copy) = copy {
        out.extend((copy.offset as u16).to_le_bytes());
        write_extended_len(extra_len, out);
    }
}

/// Writes the part of a length that does not fit in its nibble.
fn write_extended_len(len: usize, out: &mut Vec<u8>) {
    let Some(rest) = len.checked_sub(EXTENDED_LEN) else { return };
    out.resize(out.len() + rest / 255, 255);
    out.push((rest % 255) as u8);
}

/// Returns the declared unpacked length of a frame. [`unpack`] rejects frames that expand beyond
/// it.
pub(crate) fn unpacked_len(frame: &[u8]) -> usize {
    match frame {
        [FRAME_PACKED, high, low, ..] => usize::from(u16::from_be_bytes([*high, *low])),
        _ => frame.len(),
    }
}

/// Unpacks a packed frame, or returns any other frame unchanged. Returns `None` if the block is
/// invalid.
pub(crate) fn unpack(frame: &[u8]) -> Option<Cow<'_, [u8]>> {
    let [FRAME_PACKED, high, low, block @ ..] = frame else { return Some(Cow::Borrowed(frame)) };
    decompress(block, usize::from(u16::from_be_bytes([*high, *low]))).map(Cow::Owned)
}

fn decompress(mut block: &[u8], len: usize) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(len);
    loop {
        let (token, rest) = block.split_first()?;
        block = rest;

        let literals_len = read_extended_len(usize::from(token >> 4), &mut block)?;
        let (literals, rest) = block.split_at_checked(literals_len)?;
        if out.len() + literals_len > len {
            return None;
        }
        out.extend_from_slice(literals);
        if rest.is_empty() {
            return (out.len() == len).then_some(out);
        }

        let (offset, rest) = rest.split_first_chunk::<2>()?;
        block = rest;
        let from = out.len().checked_sub(usize::from(u16::from_le_bytes(*offset)))?;
        let match_len = read_extended_len(usize::from(token & 15), &mut block)? + MIN_MATCH;
        if from == out.len() || out.len() + match_len > len {
            return None;
        }

        // Source and destination may overlap. Each iteration copies everything available, doubling
        // the chunk size.
        let end = out.len() + match_len;
        while out.len() < end {
            let to = out.len().min(from + end - out.len());
            out.extend_from_within(from..to);
        }
    }
}

/// Reads a length that starts in `nibble` and may continue in `block`.
fn read_extended_len(nibble: usize, block: &mut &[u8]) -> Option<usize> {
    let mut len = nibble;
    let mut follows = nibble == EXTENDED_LEN;
    while follows {
        let (byte, rest) = block.split_first()?;
        *block = rest;
        len += usize::from(*byte);
        follows = *byte == 255;
    }
    Some(len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn pack_round_trips(parts in proptest::collection::vec((any::<u8>(), 1..400usize), 1..60)) {
            // Generate a mix of byte runs, repeated patterns and noise.
            let noise = |seed: u8, len: usize| (0..len).map(move |at| (at as u8).wrapping_mul(seed).wrapping_add(seed >> 2));
            let frame: Vec<u8> = parts.into_iter().flat_map(|(seed, len)| noise(seed, len)).collect();
            prop_assume!(frame[0] != FRAME_PACKED); // packed frames are never packed again
            let packed = pack(frame.clone());
            prop_assert!(packed.len() <= frame.len());
            if packed[0] == FRAME_PACKED {
                prop_assert_eq!(unpack(&packed).expect("packed frame is valid").into_owned(), frame);
            }
        }

        #[test]
        fn arbitrary_bytes_unpack_within_bounds(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let frame = [&[FRAME_PACKED][..], &bytes].concat();
            if let Some(unpacked) = unpack(&frame) {
                prop_assert!(unpacked.len() <= FRAME_MAX);
            }
        }
    }

    #[test]
    fn format_matches_lz4_spec() {
        // Hand-encoded from the specification: "abcd" followed by four repetitions.
        let block = [0x4c, b'a', b'b', b'c', b'd', 4, 0, 0x50, b'a', b'b', b'c', b'd', b'e'];
        let frame = [&[FRAME_PACKED, 0, 25][..], &block].concat();
        assert_eq!(unpack(&frame).as_deref(), Some(&b"abcdabcdabcdabcdabcdabcde"[..]));
        let short = [&[FRAME_PACKED, 0, 24][..], &block].concat();
        assert_eq!(unpack(&short), None, "output exceeds the declared length");
    }

    #[test]
    fn certificate_page_shrinks_by_at_least_a_quarter() {
        let der = include_bytes!("../../tests/vectors/member.der");
        let record = |n: u8| {
            der.iter()
                .enumerate()
                .map(move |(at, byte)| if at % 2 == 0 && at > 200 { byte ^ n } else { *byte })
        };
        let page: Vec<u8> = (0..30).flat_map(record).collect();
        assert!(pack(page.clone()).len() < page.len() * 3 / 4);
    }
}
