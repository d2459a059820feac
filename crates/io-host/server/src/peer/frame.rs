//! Reads and writes peer frames: length, checksum, payload. See docs/internals/formats.md, "On the
//! wire".

use base::checksum::crc32c;
use base::limits::FRAME_BYTES_MAX;
use bytes::Bytes;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use tokio::io::{AsyncRead, AsyncReadExt};

const HEADER_BYTES: usize = 8;

/// The prefix of a clock report frame. The lane's frames start with their version, which is
/// never 0.
const CLOCK: [u8; 2] = [0, 0];

/// A frame's full buffer is only allocated after this many bytes have arrived, so that a forged
/// length alone allocates little. The buffer then grows in a single step, to avoid repeated
/// copying.
const RESERVED_BYTES_MAX: usize = 64 << 10;

/// The maximum number of slices in one vectored write on Linux.
const SLICES_MAX: usize = 1024;

/// Frames to be written to a connection, in order.
#[derive(Debug, Default)]
pub(super) struct FrameQueue {
    frames: VecDeque<([u8; HEADER_BYTES], Bytes)>,
    /// The number of bytes of the first frame that have already been written.
    begun: usize,
    /// The number of bytes that remain to be written.
    bytes: usize,
}

impl FrameQueue {
    pub(super) fn push(&mut self, frame: Bytes) {
        self.bytes += HEADER_BYTES + frame.len();
        self.frames.push_back((header(&frame), frame));
    }

    /// Returns the number of bytes that remain to be written.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Returns the number of frames that have not been fully written.
    pub(super) fn len(&self) -> usize {
        self.frames.len()
    }

    /// Writes as much as `write` accepts, using as few calls as possible.
    pub(super) fn write(
        &mut self,
        mut write: impl FnMut(&[IoSlice<'_>]) -> io::Result<usize>,
    ) -> io::Result<()> {
        while !self.is_empty() {
            let count = write(&self.slices())?;
            if count == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.advance(count);
        }
        Ok(())
    }

    fn slices(&self) -> Vec<IoSlice<'_>> {
        let frames = self.frames.iter().take(SLICES_MAX / 2);
        let mut slices: Vec<_> = frames
            .flat_map(|(header, frame)| [IoSlice::new(header), IoSlice::new(frame)])
            .collect();
        let mut left = slices.as_mut_slice();
        IoSlice::advance_slices(&mut left, self.begun);
        let gone = self.frames.len().min(SLICES_MAX / 2) * 2 - left.len();
        slices.drain(..gone);
        slices
    }

    fn advance(&mut self, count: usize) {
        self.begun += count;
        self.bytes -= count;
        while let Some((header, frame)) = self.frames.front() {
            let whole = header.len() + frame.len();
            if self.begun < whole {
                break;
            }
            self.begun -= whole;
            self.frames.pop_front();
        }
    }
}

/// Builds a frame that reports the sender's wall clock.
pub(super) fn of_clock(wall_ms: u64) -> Bytes {
    [&CLOCK[..], &wall_ms.to_le_bytes()].concat().into()
}

/// Returns the time in a clock report frame, or `None` for any other frame.
pub(super) fn clock_in(frame: &[u8]) -> Option<u64> {
    frame.strip_prefix(&CLOCK)?.try_into().ok().map(u64::from_le_bytes)
}

/// Reads the next frame, calling `on_piece` periodically while a large frame arrives. Any error
/// ends the connection.
pub(super) async fn read(
    connection: &mut (impl AsyncRead + Unpin),
    on_piece: impl Fn(),
) -> io::Result<Bytes> {
    let length = connection.read_u32_le().await? as usize;
    let crc = connection.read_u32_le().await?;
    if length > FRAME_BYTES_MAX {
        return Err(damaged("frame exceeds the maximum size"));
    }
    let mut frame = Vec::with_capacity(length.min(RESERVED_BYTES_MAX));
    while frame.len() < length {
        let before = frame.len();
        if before >= RESERVED_BYTES_MAX {
            frame.reserve_exact(length - before);
        }
        if connection.take((length - before) as u64).read_buf(&mut frame).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if frame.len() < length && frame.len() / RESERVED_BYTES_MAX > before / RESERVED_BYTES_MAX {
            on_piece();
        }
    }
    if crc32c(&frame) != crc {
        return Err(damaged("frame checksum mismatch"));
    }
    Ok(frame.into())
}

fn header(frame: &Bytes) -> [u8; HEADER_BYTES] {
    let length = u32::try_from(frame.len()).unwrap_or(u32::MAX);
    let [a, b, c, d] = length.to_le_bytes();
    let [e, f, g, h] = crc32c(frame).to_le_bytes();
    [a, b, c, d, e, f, g, h]
}

fn damaged(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;

    /// Returns the bytes written to a connection that accepts `capacity` bytes per call and blocks
    /// on every second call.
    fn written(frames: &[Bytes], capacity: usize) -> Vec<u8> {
        let mut queue = FrameQueue::default();
        let mut bytes = Vec::new();
        frames.iter().cloned().for_each(|frame| queue.push(frame));
        loop {
            let mut full = false;
            let outcome = queue.write(|slices| {
                if std::mem::replace(&mut full, true) {
                    return Err(ErrorKind::WouldBlock.into());
                }
                let all: Vec<u8> = slices.iter().flat_map(|slice| slice.to_vec()).collect();
                let count = all.len().min(capacity);
                bytes.extend(&all[..count]);
                Ok(count)
            });
            match outcome {
                Ok(()) => return bytes,
                Err(why) => assert_eq!(why.kind(), ErrorKind::WouldBlock),
            }
        }
    }

    #[tokio::test]
    async fn frames_round_trip_across_partial_writes() {
        let frames: Vec<_> = (0..600).map(|n| Bytes::from(vec![n as u8; n % 7])).collect();
        for capacity in [1, 7, 9, 1000, usize::MAX] {
            let bytes = written(&frames, capacity);
            let mut connection = bytes.as_slice();
            for frame in &frames {
                assert_eq!(read(&mut connection, || {}).await.unwrap(), frame);
            }
            let end = read(&mut connection, || {}).await.unwrap_err();
            assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
        }
    }

    /// Log entries keep their frame's buffer alive, including any spare capacity.
    #[tokio::test]
    async fn a_large_frame_gets_a_buffer_of_its_exact_size() {
        let frames = [Bytes::from(vec![7; 300_000]), Bytes::from_static(b"next")];
        let bytes = written(&frames, usize::MAX);
        let mut connection = bytes.as_slice();
        for frame in frames {
            let received = Vec::from(read(&mut connection, || {}).await.unwrap());
            assert!(received == frame);
            assert_eq!(received.capacity(), frame.len());
        }
    }

    #[test]
    fn zero_length_write_fails_and_keeps_the_frame() {
        let mut queue = FrameQueue::default();
        queue.push(Bytes::from_static(b"letter"));
        assert_eq!(queue.write(|_| Ok(0)).unwrap_err().kind(), ErrorKind::WriteZero);
        assert_eq!(queue.len(), 1);
    }

    #[tokio::test]
    async fn every_bit_flip_and_truncation_is_detected() {
        let whole = written(&[Bytes::from_static(b"letter")], usize::MAX);
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&mut bytes.as_slice(), || {}).await.is_err(), "bit {bit}");
        }
        for cut in 0..whole.len() {
            assert!(read(&mut &whole[..cut], || {}).await.is_err(), "cut at {cut}");
        }
    }

    #[tokio::test]
    async fn oversized_frame_is_rejected_before_it_is_read() {
        let length = u32::try_from(FRAME_BYTES_MAX + 1).unwrap();
        let mut bytes = length.to_le_bytes().to_vec();
        bytes.extend([0; 4]);
        let rejected = read(&mut bytes.as_slice(), || {}).await.unwrap_err();
        assert_eq!(rejected.kind(), ErrorKind::InvalidData);
    }
}
