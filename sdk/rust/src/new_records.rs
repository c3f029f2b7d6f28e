//! Iteration over the records that a plugin has not handled yet.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use crate::checkpoint::Checkpoint;
use crate::{Failure, Host, StreamId, StreamRecord};

/// Bounds the work that a failure repeats, and leaves several commands for each record.
const RECORDS_PER_TICK: usize = 2000;

/// The new records of every partition of a name, at least once. See [`Host::new_records`].
///
/// ```
/// # use aedile_plugin::{Error, Host, Report};
/// # fn run(host: &mut impl Host) -> Result<Report, Error> {
/// let mut report = Report::idle();
/// let mut orders = host.new_records("/orders")?;
/// while let Some(order) = orders.next(host)? {
///     host.bucket_put("latest", &order.body.unwrap_or_default())?;
///     report.done += 1;
/// }
/// # Ok(report)
/// # }
/// ```
///
/// A record counts as handled once the next one is asked for. The checkpoint is the plugin's key
/// `checkpoints/<name>`, and is saved only if the tick returns a report. If records remain, the SDK
/// sets [`Report::more`](crate::Report::more). For a total or other state that must reflect each
/// record exactly once, use [`NewRecordsWith`](crate::NewRecordsWith).
#[derive(Debug, Default)]
pub struct NewRecords {
    pub(crate) checkpoint: Rc<RefCell<Checkpoint>>,
    /// The partitions that this tick has not read yet.
    partitions: VecDeque<StreamId>,
    page: Option<Page>,
    /// The number of records read so far.
    count: usize,
}

/// What is left of one read.
#[derive(Debug)]
struct Page {
    id: StreamId,
    records: VecDeque<StreamRecord>,
    next_offset: u64,
    end_offset: u64,
}

impl NewRecords {
    pub(crate) fn open(host: &impl Host, name: &str) -> Result<Self, Failure> {
        let Some(stream) = host.describe_stream(name)? else {
            return Ok(Self::default());
        };
        let checkpoint = Checkpoint::open(host, &stream.name, &stream.partitions)?;
        Ok(Self::over(host, checkpoint, stream.partitions))
    }

    pub(crate) fn over(
        host: &impl Host,
        checkpoint: Rc<RefCell<Checkpoint>>,
        partitions: Vec<StreamId>,
    ) -> Self {
        // Vary the first partition, so that a busy one cannot starve the others.
        let first = host.seed() % partitions.len().max(1) as u64;
        let mut partitions = VecDeque::from(partitions);
        partitions.rotate_left(first as usize);
        Self {
            checkpoint,
            partitions,
            page: None,
            count: 0,
        }
    }

    /// Marks the previous record as handled and returns the next. Returns `None` after at most
    /// 2000 records, or once the tick should stop.
    ///
    /// # Errors
    /// Fails if a partition cannot be read. Another call continues with the next partition.
    pub fn next(&mut self, host: &impl Host) -> Result<Option<StreamRecord>, Failure> {
        loop {
            self.mark_handled();
            if host.should_stop() {
                return Ok(None);
            }
            if let Some(page) = &mut self.page {
                return Ok(page.records.pop_front());
            }
            match self.partitions.pop_front() {
                Some(id) if self.count < RECORDS_PER_TICK => self.read(host, id)?,
                _ => return Ok(None),
            }
        }
    }

    /// Moves the checkpoint past the records returned so far, and drops an exhausted page.
    pub(crate) fn mark_handled(&mut self) {
        let Some(page) = &self.page else { return };
        let mut checkpoint = self.checkpoint.borrow_mut();
        if let Some(record) = page.records.front() {
            checkpoint.advance(page.id, record.offset);
            return;
        }
        checkpoint.advance(page.id, page.next_offset);
        if page.next_offset >= page.end_offset {
            checkpoint.unfinished = checkpoint.unfinished.saturating_sub(1);
        }
        self.page = None;
    }

    fn read(&mut self, host: &impl Host, id: StreamId) -> Result<(), Failure> {
        let offset = self.checkpoint.borrow().offset(id);
        let page = host.read_records(id, offset, (RECORDS_PER_TICK - self.count) as u32)?;
        if offset > 0 && page.start_offset > offset {
            host.warn(&format!(
                "offsets {offset}..{} of stream {id} were trimmed before they were handled",
                page.start_offset
            ));
        }
        self.count += page.items.len();
        self.page = Some(Page {
            id,
            records: page.items.into(),
            next_offset: page.next_offset,
            end_offset: page.end_offset,
        });
        Ok(())
    }
}
