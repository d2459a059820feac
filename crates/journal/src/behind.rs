//! Looks for durable records behind the end of the readable log. The witness tells.

use crate::disk::{Disk, DiskError};
use crate::files::{End, File};
use crate::history::History;
use crate::options::Options;
use crate::record::{ALIGN, Found, Link, Seal, decode, may_begin};
use crate::segment::{self, FoundHead, HEAD_BYTES, Head};
use crate::stretch::Stretches;
use alloc::string::String;
use base::Lsn;

/// Records that were durable and cannot be read.
pub(crate) struct Missing {
    /// The segment's file.
    pub(crate) file: String,
    /// Where the first of them should stand.
    pub(crate) offset: u64,
    /// The first of them.
    pub(crate) from: Lsn,
    /// The last that is known.
    pub(crate) to: Lsn,
}

/// Looks behind the end for proof that something durable is missing there.
pub(crate) fn find_missing(
    disk: &mut dyn Disk,
    options: &Options,
    history: &History,
    end: Option<&End>,
    later: &[File],
) -> Result<Option<Missing>, DiskError> {
    let floor = history.segment_index.floor();
    let newest = end.map_or((floor.number, floor.generation), |end| {
        (end.segment.number, end.segment.seal.generation())
    });
    let mut behind =
        Behind { witness: history.recorded, headless: None, newest, floor: floor.number };
    if let Some(end) = end {
        let offset = end.segment.offset as usize;
        let file = Stretches::new(disk, &end.file, end.size);
        each_valid_link(file, &end.segment.seal, offset, |link| {
            behind.witness = behind.witness.max(link.durable);
        })?;
    }
    for file in later {
        behind.look_into(disk, options, history, file)?;
    }
    let begun = options.must_exist && !later.is_empty() || floor.number > 1;
    if end.is_none() && begun {
        // The first head was durable before the directory had an identity, and so
        // was the one at the floor before the floor.
        behind.witness = behind.witness.max(floor.first);
    }
    if behind.witness <= history.tail.lsn {
        return Ok(None);
    }
    let (file, offset) = match (behind.headless, end) {
        (Some(file), _) => (file, 0),
        (None, Some(end)) => (end.file.clone(), end.segment.offset),
        (None, None) => (segment::file_name(options.lane, floor.number), 0),
    };
    let (from, to) = (history.tail.lsn.next(), behind.witness);
    Ok(Some(Missing { file, offset, from, to }))
}

/// What stands behind the end of the readable log.
struct Behind {
    /// The highest serial that was durable.
    witness: Lsn,
    /// The file behind which nothing but its head is missing.
    headless: Option<String>,
    /// Number and generation of the newest segment that is known.
    newest: (u64, u64),
    /// The number of the first segment.
    floor: u64,
}

impl Behind {
    /// Each segment's generation is one more than that of the one before.
    const fn expected(&self, number: u64) -> u64 {
        let (newest, generation) = self.newest;
        generation.saturating_add(number.saturating_sub(newest))
    }

    /// Whether the head is what an earlier use of the file left: that segment is
    /// below the floor, and this one was never opened.
    const fn is_reused(&self, head: &Head, number: u64) -> bool {
        head.number < self.floor && head.generation < self.expected(number)
    }

    /// A file that the log does not reach. A head there was written when
    /// everything before it was durable. A record there was written when the
    /// head was durable, so if the head is gone that is damage, whatever the
    /// record vouches for.
    fn look_into(
        &mut self,
        disk: &mut dyn Disk,
        options: &Options,
        history: &History,
        file: &File,
    ) -> Result<(), DiskError> {
        let block = disk.read(&file.name, HEAD_BYTES as u64)?;
        let generation = match segment::decode(&block) {
            FoundHead::Good(head) if self.is_reused(&head, file.number) => {
                self.expected(file.number)
            }
            FoundHead::Good(head) => {
                // It does not follow what was read, although it is whole.
                let last = history.tail.lsn.next().max(head.first.prev());
                self.witness = self.witness.max(last);
                head.generation
            }
            _ => self.expected(file.number),
        };
        let seal = Seal::new(&options.owner, options.lane, generation);
        let records = Stretches::new(disk, &file.name, file.size);
        each_valid_link(records, &seal, HEAD_BYTES, |link| {
            if link.lsn == history.tail.lsn.next() {
                self.headless = Some(file.name.clone());
            }
            self.witness = self.witness.max(link.lsn);
        })
    }
}

/// The valid headers at any aligned place from `offset` on. Only a record whose
/// body is good is stepped over: a length is not believed without its bytes.
fn each_valid_link(
    mut file: Stretches<'_>,
    seal: &Seal,
    offset: usize,
    mut visit: impl FnMut(Link),
) -> Result<(), DiskError> {
    let mut at = offset;
    loop {
        let (begin, stretch) = (at, file.from(at)?);
        if stretch.is_empty() {
            return Ok(());
        }
        while at < file.reach() {
            let here = at - begin;
            at += ALIGN;
            if !stretch.get(here..).is_some_and(|rest| may_begin(rest, seal)) {
                continue;
            }
            let link = match decode(&stretch.slice(here..), seal) {
                Found::Good { link, stored, .. } => {
                    at = begin + here + stored;
                    link
                }
                Found::BadBody { link, .. } => link,
                _ => continue,
            };
            if link.durable < link.lsn {
                visit(link);
            }
        }
    }
}
