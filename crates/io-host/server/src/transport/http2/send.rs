//! Sends response data with flow control, and gives up on clients that do not read it.

use crate::bounds::TRANSFER_TIMEOUT;
use crate::transport::budget::share::Share;
use crate::transport::traffic::Traffic;
use bytes::Bytes;
use h2::{Reason, SendStream};
use std::future::poll_fn;
use std::time::Duration;
use tokio::time::sleep;

/// The minimum average transfer rate for a response, after a grace period of [`TRANSFER_TIMEOUT`].
const BYTES_PER_SECOND_MIN: usize = 16 << 10;

/// How long a client may take to read a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SendTimeout {
    /// Until a deadline that depends on the message size.
    Limited,
    /// Indefinitely, as long as no other client needs the memory. This lets a streaming client
    /// apply backpressure.
    UntilScarce,
}

/// Sends `data` as the flow control window allows. Resets the stream if the client is too slow.
pub(crate) async fn send(
    stream: &mut SendStream<Bytes>,
    data: Bytes,
    share: &Share,
    send_timeout: SendTimeout,
) -> Result<(), h2::Error> {
    let time = TRANSFER_TIMEOUT + Duration::from_secs((data.len() / BYTES_PER_SECOND_MIN) as u64);
    let late = async {
        sleep(time).await;
        while send_timeout == SendTimeout::UntilScarce && !share.holds_scarce_output() {
            sleep(TRANSFER_TIMEOUT).await;
        }
    };
    tokio::select! {
        biased;
        sent = send_all(stream, data) => return sent,
        () = share.too_slow(Traffic::written, Share::holds_scarce_output) => {}
        () = late => {}
    }
    share.output.account.count_rejection();
    // This error code makes clients resume their watches, and does not suggest that a write had no
    // effect.
    stream.send_reset(Reason::INTERNAL_ERROR);
    Err(Reason::INTERNAL_ERROR.into())
}

async fn send_all(stream: &mut SendStream<Bytes>, mut data: Bytes) -> Result<(), h2::Error> {
    while !data.is_empty() {
        stream.reserve_capacity(data.len());
        let Some(capacity) = poll_fn(|context| stream.poll_capacity(context)).await else {
            return Err(Reason::CANCEL.into());
        };
        let capacity = capacity?.min(data.len());
        stream.send_data(data.split_to(capacity), false)?;
    }
    Ok(())
}
