//! Serves the `records` interface in a dry run: reads are real, and writes are simulated.

use std::ops::Range;
use std::sync::Arc;

use aedile_control::model::not_exercised::{DataSource, NotExercised};
use aedile_engine::wit::{AppendError, CallError, ErrorKind, RecordPage, StreamRecord};
use aedile_guard::Guards;
use aedile_guard::backend::{Backend, Dry, Effect, SimulatedStream};
use aedile_outbound::picomq::append::RecordFormat;
use aedile_outbound::picomq::records::{Batch, fit};
use aedile_state::{Stream, StreamId};
use reqwest::Url;

use super::api::{ApiSession, TIMED_OUT};
use super::append::{Append, Appended, Create};
use super::lookup::{NamedStream, describe};
use super::read::Read;
use crate::host::effects::CallFailure;

/// One plugin's access to records in a dry run.
pub(super) struct DrySession<'a, B> {
    guards: &'a Arc<Guards<B>>,
    dry: &'a Dry,
    plugin: &'a str,
}

/// A stream at its owner.
struct Located<B> {
    session: ApiSession<B>,
    url: Url,
    offsets: Range<u64>,
}

impl<'a, B: Backend> DrySession<'a, B> {
    pub(super) fn new(guards: &'a Arc<Guards<B>>, plugin: &'a str) -> Result<Self, CallError> {
        let dry = guards.backend.dry();
        let dry =
            dry.ok_or_else(|| CallError::new(ErrorKind::NotConfigured, "--picomq-url is not set"))?;
        Ok(Self {
            guards,
            dry,
            plugin,
        })
    }

    pub(super) fn create(&self, create: &Create) -> Result<StreamId, CallFailure> {
        create.route.clone()?;
        let _simulated = self.dry.begin(self.plugin, create.effect())?;
        let created = self.dry.with_world(|world| {
            // A plan keeps a deleted name until it is needed again.
            world.remove_name(&create.name);
            world.create_stream(&create.name, &create.content_type)
        });
        Ok(created.map_err(|reason| CallError::new(ErrorKind::Unsupported, reason))?)
    }

    pub(super) async fn append(&self, append: Append, now: i64) -> Result<Appended, CallFailure> {
        let named = &append.stream;
        let view = self.dry.latest();
        let stream = self.resolve(named)?;
        if describe(&view.state, &named.name)?.is_some_and(|description| description.sealed) {
            return Err(CallError::new(ErrorKind::Denied, format!("{named} is sealed")).into());
        }
        // A plugin test is not tied to one version of PicoMQ.
        let format = match self.dry.catalog() {
            Some(_) => RecordFormat::of(&view.state, &named.name),
            None => RecordFormat::Nullable,
        };
        let batch = format.encode(&append.records)?;
        let mut simulated = match self.simulated(named.id) {
            Some(simulated) => simulated,
            None => SimulatedStream::new(match self.locate(named).await {
                Ok(located) => located.offsets.end,
                Err(_) => assumed_end(&stream, append.offset),
            }),
        };
        if simulated.end() != append.offset {
            return Ok(Err(AppendError::WrongOffset(simulated.end())));
        }
        let kept = batch.len() + append.records.len() * size_of::<StreamRecord>();
        let _simulated = self
            .dry
            .begin(self.plugin, append.effect().content(&batch).keeps(kept))?;
        let records = append
            .records
            .into_iter()
            .zip(append.offset..)
            .map(|(record, offset)| StreamRecord {
                offset,
                timestamp: now,
                key: record.key,
                headers: record.headers,
                body: record.body,
            });
        simulated.push(records.collect());
        let end = simulated.end();
        self.dry.with_world(|world| {
            world.streams.insert(stream.id, simulated);
            if self.dry.is_test() {
                world.commit_records(stream.id);
            }
        });
        Ok(Ok(end))
    }

    pub(super) async fn read(&self, read: &Read) -> Result<RecordPage, CallFailure> {
        let stream = self.resolve(&read.stream)?;
        let from = read.offset.max(stream.start_offset);
        let detail = format!("{} from offset {from}", read.stream);
        let _simulated = self
            .dry
            .begin(self.plugin, Effect::new("ReadRecords", detail))?;
        let mut real = None;
        if self
            .simulated(stream.id)
            .is_none_or(|simulation| from < simulation.real_end && read.limit > 0)
        {
            match self.read_real(read, from).await? {
                Ok(batch) => real = Some(batch),
                Err(reason) => {
                    let gap = NotExercised::new(DataSource::Records, reason);
                    self.dry.note_invented(self.plugin, gap, stream.id.0);
                }
            }
        }
        let simulated = self.simulated(stream.id);
        let simulated =
            simulated.unwrap_or_else(|| SimulatedStream::new(assumed_end(&stream, from)));
        read.check_offset(simulated.end())?;
        let (items, next_offset) = match real {
            _ if read.limit == 0 => (Vec::new(), from),
            Some(batch) => batch,
            None => {
                let records = simulated.records_from(from).take(read.limit + 1).cloned();
                fit(
                    (records.collect(), simulated.end()),
                    read.limit,
                    read.max_bytes,
                )?
            }
        };
        self.dry
            .note_answers(self.plugin, |seen| seen.records += items.len() as u64);
        Ok(RecordPage {
            items,
            next_offset,
            start_offset: stream.start_offset,
            end_offset: simulated.end(),
        })
    }

    /// A page of the real records. The inner error says why they are skipped.
    async fn read_real(
        &self,
        read: &Read,
        from: u64,
    ) -> Result<Result<Batch, String>, CallFailure> {
        let Located {
            session,
            url,
            offsets,
        } = match self.locate(&read.stream).await {
            Ok(located) => located,
            Err(reason) => return Ok(Err(reason)),
        };
        match read
            .fetch(&session, url, from.max(offsets.start)..offsets.end)
            .await
        {
            Ok((mut records, next)) => {
                records.retain(|record| record.offset < offsets.end);
                Ok(Ok((records, next.min(offsets.end))))
            }
            Err(CallFailure::Call(error)) if error.kind != ErrorKind::ResponseTooLarge => {
                Ok(Err(self.outage(error)))
            }
            Err(error) => Err(error),
        }
    }

    /// Asks the owner for a stream's offsets, and fixes its real end at the first call. The cluster
    /// is not probed, because that creates a stream. The error says why the stream cannot be read.
    async fn locate(&self, named: &NamedStream) -> Result<Located<B>, String> {
        if self.dry.is_test() {
            return Err(format!(
                "a plugin test has only the records of {} that --records gives it",
                named.name
            ));
        }
        let api = self
            .guards
            .services
            .picomq
            .clone()
            .ok_or("--picomq-url is not set")?;
        let view = self.dry.latest();
        let settings = describe(&view.state, &named.name).map_err(|error| error.message)?;
        if settings.is_none_or(|settings| settings.ttl_ms.is_some()) {
            return Err(format!("reading {} would extend its TTL", named.name));
        }
        let (route, _) = named.resolve(&view.state).map_err(|error| error.message)?;
        api.is_verified()
            .map_err(|refusal| self.outage(refusal.into()))?;
        let session = ApiSession {
            guards: self.guards.clone(),
            api,
        };
        let Ok(Some(inspected)) = session
            .limited(session.api.inspect(&route, &view.state))
            .await
        else {
            return Err(self.outage(CallError::new(ErrorKind::Timeout, TIMED_OUT)));
        };
        let (url, mut offsets) = inspected.map_err(|refusal| self.outage(refusal.into()))?;
        let first = SimulatedStream::new(offsets.end);
        offsets.end = self
            .dry
            .with_world(|world| world.streams.entry(named.id).or_insert(first).real_end);
        Ok(Located {
            session,
            url,
            offsets,
        })
    }

    /// Notes that PicoMQ has failed, and returns the reason.
    fn outage(&self, error: CallError) -> String {
        self.dry.note_answers(self.plugin, |seen| {
            seen.outage = Some(error.message.clone())
        });
        error.message
    }

    fn resolve(&self, named: &NamedStream) -> Result<Stream, CallError> {
        if self.dry.is_removed(&format!("stream {}", named.id)) {
            return Err(CallError::new(
                ErrorKind::NotFound,
                format!("{named} has been deleted"),
            ));
        }
        Ok(named.resolve(&self.dry.latest().state)?.1)
    }

    fn simulated(&self, id: StreamId) -> Option<SimulatedStream> {
        self.dry.with_world(|world| world.streams.get(&id).cloned())
    }
}

/// The end of a stream whose owner is not asked. The plugin may know an `offset` past the catalog's
/// end from a live tick, but PicoMQ's offsets are signed.
fn assumed_end(stream: &Stream, offset: u64) -> u64 {
    stream.end_offset.max(offset.min(i64::MAX.cast_unsigned()))
}
