//! The test host's `Commands`, `Http`, `Sql` and `Storage` implementations.

use super::{CALL_BYTES, Call, Host, external};
use crate::host::{Commands, Http, Job, Sql, Storage};
use crate::{
    Answer, AppendError, Archive, BucketEntry, CallError, Compaction, Copied, DeleteOutcome,
    ErrorKind, Exchanged, HostError, HttpOptions, NewRecord, ObjectId, Operation, Put,
    ReclaimedParts, RecordPage, Refusal, Request, Response, Stored, StreamAt, StreamEnd, StreamId,
    Sweep, Transfer, Trim, Upload, UploadPage, Version, VersionPage, json, sql,
};

const KEY_BYTES: usize = 1024;
const LIST_ITEMS: usize = 16_384;

impl Host {
    /// Records a call and returns its scripted error, if any.
    fn send(&mut self, call: Call) -> Result<(), HostError> {
        let failure = self.errors.remove(&self.calls.len());
        let length = match &call {
            Call::PutKv(keys) | Call::DeleteKv(keys) => keys.len(),
            Call::CleanDestroyed(ids)
            | Call::DeleteStream(ids)
            | Call::Delete(ids)
            | Call::DeleteOrphan(ids) => ids.len(),
            Call::CompactAway(compactions) => compactions.len(),
            Call::TrimStream(trims) => trims.len(),
            Call::ExpireReservations | Call::Destructive(_) | Call::FindOrphans => 0,
        };
        self.calls.push(call);
        if length > LIST_ITEMS {
            return Err(HostError::InvalidArgument(format!(
                "the list has {length} items; at most {LIST_ITEMS} are allowed in one call"
            )));
        }
        failure.map_or(Ok(()), Err)
    }

    /// Answers each item as scripted, or else by `apply`.
    fn answer<T>(&mut self, items: &[T], apply: impl Fn(&mut Self, &T) -> Answer) -> Vec<Answer> {
        if let Some(answer) = self.answers.pop_front() {
            return items.iter().map(|_| answer.clone()).collect();
        }
        self.index += 1;
        items.iter().map(|item| apply(self, item)).collect()
    }

    /// Handles a command that is not modelled: returns the scripted answer or a rejection.
    fn destructive<T>(
        &mut self,
        function: &'static str,
        items: &[T],
    ) -> Result<Vec<Answer>, HostError> {
        self.send(Call::Destructive(function))?;
        Ok(self.answer(items, |_, _| {
            Answer::Rejected(format!("{function}: no answer is scripted"))
        }))
    }

    /// Returns a rejection if the plugin may not write this key.
    fn refuse_key(&self, key: &str) -> Option<Answer> {
        if key.len() > KEY_BYTES {
            return Some(Answer::Rejected(format!(
                "a key can be at most {KEY_BYTES} bytes"
            )));
        }
        let own = json::own_key(self, "");
        let covers = |prefix: &String| {
            let below = !prefix.is_empty() && key.len() > prefix.len() && key.starts_with(prefix);
            below && (!key.starts_with("aedile/") || prefix.starts_with("aedile/kv/"))
        };
        if covers(&own) || self.kv_prefixes.iter().any(covers) {
            return None;
        }
        Some(Answer::Rejected(format!(
            "key {key}: neither below {own} nor below a granted prefix"
        )))
    }

    fn clean(&mut self, id: ObjectId) -> Answer {
        let queue = self.state.destroyed.iter();
        let mut marks = queue.filter(|(_, (marked, _))| *marked == id);
        let Some((&seq, &(_, operation))) = marks.next() else {
            return Answer::Redundant;
        };
        if operation != Operation::KeepData && !self.gone.contains(&id) {
            return Answer::Rejected(format!("object {id}: its bytes were not deleted"));
        }
        self.state.destroyed.remove(&seq);
        Answer::Applied
    }

    fn put(&mut self, entry: &Put, only_if_absent: bool) -> Answer {
        if let Some(refusal) = self.refuse_key(&entry.key) {
            return refusal;
        }
        let present = self.state.kv.get(&entry.key);
        if present.is_some_and(|value| only_if_absent || *value == entry.value) {
            return Answer::Redundant;
        }
        self.state.kv.insert(entry.key.clone(), entry.value.clone());
        Answer::Applied
    }

    /// Returns a rejection if the stream or object is under an operator hold.
    fn refuse_held(&self, kind: &str, id: u64) -> Option<Answer> {
        let prefix = format!("aedile/hold/{kind}/{id}/");
        let mut keys = self.state.kv.range(prefix.clone()..);
        let held = keys.next().is_some_and(|(key, _)| key.starts_with(&prefix));
        held.then(|| Answer::Rejected(format!("{kind} {id} is held")))
    }

    /// Removes trimmed objects from the catalog and marks them, with the real host's
    /// checks.
    fn unindex(&mut self, compaction: &Compaction) -> Answer {
        let Some(stream) = self.state.streams.get(&compaction.id).copied() else {
            return Answer::Rejected(format!("stream {} does not exist", compaction.id));
        };
        if stream.epoch != compaction.epoch {
            return Answer::Rejected(format!("stream {} is at another epoch", stream.id));
        }
        if let Some(refusal) = self.refuse_held("stream", stream.id) {
            return refusal;
        }
        for id in &compaction.objects {
            if let Some(refusal) = self.refuse_held("object", *id) {
                return refusal;
            }
            let mut objects = self.state.stream_objects.iter();
            let found = objects.find(|((of, _, object), _)| *of == stream.id && object == id);
            match found {
                Some((_, object)) if object.end_offset <= stream.start_offset => {}
                _ => return Answer::Rejected(format!("object {id} holds live data")),
            }
        }
        for id in &compaction.objects {
            let objects = &mut self.state.stream_objects;
            objects.retain(|(of, _, object), _| *of != stream.id || object != id);
            self.state.mark(*id, Operation::Delete);
        }
        Answer::Applied
    }

    /// Advances an open stream's start offset, with the real host's checks.
    fn trim(&mut self, trim: &Trim) -> Answer {
        if let Some(refusal) = self.refuse_held("stream", trim.id) {
            return refusal;
        }
        // Records that a test adds do not move the catalog's end offset.
        let appended = self
            .read_page(trim.id, 0, 0)
            .map_or(0, |page| page.end_offset);
        let Some(stream) = self.state.streams.get_mut(&trim.id) else {
            return Answer::Rejected(format!("stream {} does not exist", trim.id));
        };
        if stream.epoch != trim.epoch || !stream.opened {
            return Answer::Rejected(format!("stream {} is at another epoch, or closed", trim.id));
        }
        let end_offset = stream.end_offset.max(appended);
        if trim.start_offset < stream.start_offset || trim.start_offset > end_offset {
            return Answer::Rejected(format!(
                "offset {} is outside the stream",
                trim.start_offset
            ));
        }
        if trim.start_offset == stream.start_offset {
            return Answer::Redundant;
        }
        stream.start_offset = trim.start_offset;
        stream.end_offset = end_offset;
        Answer::Applied
    }

    /// Deletes a closed stream and marks its objects, with the real host's checks.
    fn delete_one_stream(&mut self, at: &StreamAt) -> Answer {
        if let Some(refusal) = self.refuse_held("stream", at.id) {
            return refusal;
        }
        let Some(stream) = self.state.streams.get(&at.id).copied() else {
            return Answer::Rejected(format!("stream {} does not exist", at.id));
        };
        if stream.epoch != at.epoch || stream.opened {
            return Answer::Rejected(format!("stream {} is at another epoch, or open", at.id));
        }
        self.remove_stream(at.id);
        Answer::Applied
    }

    /// Deletes every stream with this name, unless one of them is held.
    fn delete_named(&mut self, name: &str) -> Answer {
        let ids = self.external.borrow().partitions(&self.state, name);
        if ids.is_empty() {
            return Answer::Redundant;
        }
        if let Some(refusal) = ids.iter().find_map(|&id| self.refuse_held("stream", id)) {
            return refusal;
        }
        for id in ids {
            self.remove_stream(id);
        }
        Answer::Applied
    }

    fn remove_stream(&mut self, id: u64) {
        self.state.streams.remove(&id);
        let objects = self.state.stream_objects.keys();
        let own: Vec<_> = objects.filter(|(of, ..)| *of == id).copied().collect();
        for key in own {
            self.state.stream_objects.remove(&key);
            self.state.mark(key.2, Operation::Delete);
        }
    }

    fn delete_object(&mut self, id: ObjectId) -> DeleteOutcome {
        if let Some(outcome) = self.delete_outcomes.get(&id) {
            return outcome.clone();
        }
        let mut marks = self.state.destroyed.values();
        match marks.find(|(marked, _)| *marked == id) {
            None => DeleteOutcome::Refused(Refusal::NotMarked),
            Some((_, Operation::KeepData)) => DeleteOutcome::Refused(Refusal::KeepData),
            Some(_) if self.stored.remove(&id).is_some() => DeleteOutcome::Deleted,
            Some(_) => DeleteOutcome::Absent,
        }
    }
}

fn slice(bytes: &[u8], offset: u64, length: u32) -> Vec<u8> {
    let from = usize::try_from(offset).map_or(bytes.len(), |from| from.min(bytes.len()));
    let to = from.saturating_add(length as usize).min(bytes.len());
    bytes[from..to].to_vec()
}

fn keys(entries: &[Put]) -> Vec<String> {
    entries.iter().map(|entry| entry.key.clone()).collect()
}

impl Commands for Host {
    fn expire_reservations(&mut self) -> Result<Answer, HostError> {
        self.send(Call::ExpireReservations)?;
        let answers = self.answer(&[()], |host, ()| {
            let now = host.now();
            let before = host.state.reservations.len();
            host.state
                .reservations
                .retain(|_, deadline| *deadline > now);
            if host.state.reservations.len() == before {
                Answer::Redundant
            } else {
                Answer::Applied
            }
        });
        Ok(answers.into_iter().next().expect("one item, one answer"))
    }

    fn clean_destroyed(&mut self, ids: &[ObjectId]) -> Result<Vec<Answer>, HostError> {
        self.send(Call::CleanDestroyed(ids.to_vec()))?;
        Ok(self.answer(ids, |host, id| host.clean(*id)))
    }

    fn put_kv(&mut self, entries: &[Put]) -> Result<Vec<Answer>, HostError> {
        self.send(Call::PutKv(keys(entries)))?;
        Ok(self.answer(entries, |host, entry| host.put(entry, false)))
    }

    fn put_kv_if_absent(&mut self, entries: &[Put]) -> Result<Vec<Answer>, HostError> {
        self.send(Call::PutKv(keys(entries)))?;
        Ok(self.answer(entries, |host, entry| host.put(entry, true)))
    }

    fn delete_kv(&mut self, keys: &[String]) -> Result<Vec<Answer>, HostError> {
        self.send(Call::DeleteKv(keys.to_vec()))?;
        Ok(self.answer(keys, |host, key| {
            if let Some(refusal) = host.refuse_key(key) {
                return refusal;
            }
            match host.state.kv.remove(key) {
                Some(_) => Answer::Applied,
                None => Answer::Redundant,
            }
        }))
    }

    fn trim_stream(&mut self, trims: &[Trim]) -> Result<Vec<Answer>, HostError> {
        let named = trims.iter().map(|trim| (trim.id, trim.start_offset));
        self.send(Call::TrimStream(named.collect()))?;
        Ok(self.answer(trims, |host, trim| host.trim(trim)))
    }

    fn delete_stream(&mut self, streams: &[StreamAt]) -> Result<Vec<Answer>, HostError> {
        self.send(Call::DeleteStream(streams.iter().map(|at| at.id).collect()))?;
        Ok(self.answer(streams, |host, at| host.delete_one_stream(at)))
    }

    fn compact_away(&mut self, compactions: &[Compaction]) -> Result<Vec<Answer>, HostError> {
        let named = compactions.iter();
        let named = named.map(|compaction| (compaction.id, compaction.objects.clone()));
        self.send(Call::CompactAway(named.collect()))?;
        Ok(self.answer(compactions, |host, compaction| host.unindex(compaction)))
    }

    fn transfer_stream(&mut self, transfers: &[Transfer]) -> Result<Vec<Answer>, HostError> {
        self.destructive("transfer-stream", transfers)
    }

    fn delete_named_streams(&mut self, names: &[String]) -> Result<Vec<Answer>, CallError> {
        self.check()?;
        self.calls.push(Call::Destructive("streams.delete"));
        Ok(self.answer(names, |host, name| host.delete_named(name)))
    }

    fn delete_named_at(&mut self, name: &str, ends: &[StreamEnd]) -> Result<Answer, CallError> {
        self.check()?;
        self.calls.push(Call::Destructive("streams.delete-at"));
        let mut answers = self.answer(&[name], |host, name| {
            match host.has_other_ends(name, ends) {
                true => Answer::Rejected(format!("{name:?} does not end at the given offsets")),
                false => host.delete_named(name),
            }
        });
        Ok(answers.remove(0))
    }
}

impl Http for Host {
    fn http_send(&mut self, request: &Request) -> Result<Response, CallError> {
        let result = self.check().map(|()| self.external().respond(request));
        let may_be_carried_out = match &result {
            Ok(response) => !matches!(response.status, 307 | 308 | 400..=408 | 410..=499 | 503),
            Err(error) => error.kind == ErrorKind::Timeout,
        };
        self.current_attempt.has_sent |=
            may_be_carried_out && matches!(&*request.method, "POST" | "PATCH");
        result
    }

    fn http_exchange(
        &mut self,
        request: &Request,
        options: HttpOptions,
    ) -> Result<Exchanged, CallError> {
        let response = self.http_send(request)?;
        self.external().http_options.push(options);
        Ok(Exchanged {
            response,
            redirected_to: Vec::new(),
        })
    }
}

impl Sql for Host {
    fn sql_dialect(&self, database: &str) -> Result<String, sql::Error> {
        self.on_database(database, |fake| Ok(fake.dialect.as_str().to_owned()))
    }

    fn sql_query(
        &self,
        database: &str,
        statement: &str,
        parameters: &[sql::Value],
    ) -> Result<sql::ResultSet, sql::Error> {
        self.on_database(database, |fake| fake.query(statement, parameters))
    }

    fn sql_begin(&mut self, database: &str, key: Option<&str>) -> Result<sql::Start, sql::Error> {
        self.on_database(database, |fake| fake.begin(key))
    }

    fn sql_execute(
        &mut self,
        database: &str,
        statement: &str,
        parameters: &[sql::Value],
    ) -> Result<sql::ResultSet, sql::Error> {
        self.on_database(database, |fake| fake.execute(statement, parameters))
    }

    fn sql_commit(&mut self, database: &str, stored: &[u8]) -> Result<(), sql::Error> {
        self.on_database(database, |fake| fake.commit(stored))
    }

    fn sql_rollback(&mut self, database: &str) -> Result<(), sql::Error> {
        self.on_database(database, |fake| {
            fake.rollback();
            Ok(())
        })
    }

    fn sql_autocommit(
        &mut self,
        database: &str,
        statement: &str,
        parameters: &[sql::Value],
    ) -> Result<sql::ResultSet, sql::Error> {
        self.on_database(database, |fake| fake.autocommit(statement, parameters))
    }
}

fn no_backups() -> CallError {
    CallError::new(ErrorKind::Unsupported, "the fake host has no backups")
}

impl Storage for Host {
    fn delete(&mut self, ids: &[ObjectId]) -> Result<Vec<DeleteOutcome>, HostError> {
        self.send(Call::Delete(ids.to_vec()))?;
        let mut outcomes = Vec::with_capacity(ids.len());
        for &id in ids {
            let outcome = self.delete_object(id);
            match outcome {
                DeleteOutcome::Deleted | DeleteOutcome::Absent => self.gone.insert(id),
                _ => self.failed.insert(id),
            };
            outcomes.push(outcome);
        }
        Ok(outcomes)
    }

    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Stored>, HostError> {
        let mut found: Vec<_> = self
            .stored
            .keys()
            .filter_map(|id| self.stored(*id))
            .collect();
        found.sort_by(|one, other| one.key.cmp(&other.key));
        found.retain(|stored| {
            stored.key.starts_with(prefix) && after.is_none_or(|after| stored.key.as_str() > after)
        });
        found.truncate(limit as usize);
        Ok(found)
    }

    fn head(&self, id: ObjectId) -> Result<Option<Stored>, HostError> {
        match self.damaged.get(&id) {
            Some(error) => Err(error.clone()),
            None => Ok(self.stored(id)),
        }
    }

    fn read(&self, id: ObjectId, offset: u64, length: u32) -> Result<Option<Vec<u8>>, HostError> {
        if let Some(error) = self.damaged.get(&id) {
            return Err(error.clone());
        }
        let Some(bytes) = self.stored.get(&id) else {
            return Ok(None);
        };
        Ok(Some(slice(bytes, offset, length)))
    }

    fn find_orphans(&mut self) -> Result<Sweep, HostError> {
        self.send(Call::FindOrphans)?;
        let none = Sweep {
            listed: self.stored.len() as u64,
            candidates: 0,
            bytes: 0,
            complete: true,
            ripe: Vec::new(),
            held: None,
        };
        Ok(match self.sweeps.len() {
            0 => none,
            1 => self.sweeps[0].clone(),
            _ => self.sweeps.pop_front().unwrap_or(none),
        })
    }

    fn delete_orphan(&mut self, ids: &[ObjectId]) -> Result<Vec<DeleteOutcome>, HostError> {
        self.send(Call::DeleteOrphan(ids.to_vec()))?;
        let outcomes = ids.iter().map(|id| {
            if let Some(outcome) = self.delete_outcomes.get(id) {
                return outcome.clone();
            }
            match self.stored.remove(id) {
                Some(_) => DeleteOutcome::Deleted,
                None => DeleteOutcome::Absent,
            }
        });
        Ok(outcomes.collect())
    }

    fn reclaim_parts(&mut self) -> Result<ReclaimedParts, CallError> {
        self.check()?;
        self.calls.push(Call::Destructive("storage.reclaim-parts"));
        Ok(self
            .external()
            .reclaimed_parts
            .pop_front()
            .unwrap_or(ReclaimedParts {
                deleted: 0,
                bytes: 0,
                failed: 0,
                waiting: 0,
                more: false,
                problem: None,
            }))
    }

    fn bucket_put(&mut self, key: &str, contents: &[u8]) -> Result<(), CallError> {
        self.check_keys(&[key])?;
        self.external()
            .files
            .insert(key.to_owned(), contents.to_vec());
        Ok(())
    }

    fn bucket_get(
        &self,
        key: &str,
        offset: u64,
        length: u32,
    ) -> Result<Option<Vec<u8>>, CallError> {
        self.check_keys(&[key])?;
        if length as usize > CALL_BYTES {
            let message = format!("at most {CALL_BYTES} bytes can be read in one call");
            return Err(CallError::new(ErrorKind::LimitExceeded, message));
        }
        let external = self.external.borrow();
        Ok(external
            .files
            .get(key)
            .map(|bytes| slice(bytes, offset, length)))
    }

    fn bucket_entries(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<BucketEntry>, CallError> {
        self.entries(prefix, after, limit)
    }

    fn bucket_delete(&mut self, key: &str) -> Result<(), CallError> {
        self.check_keys(&[key])?;
        self.external().files.remove(key);
        Ok(())
    }

    fn bucket_copy(&mut self, source: &str, target: &str) -> Result<(), CallError> {
        self.check_keys(&[source, target])?;
        self.external().copy(source, target)
    }

    fn bucket_compose(&mut self, sources: &[String], target: &str) -> Result<u64, CallError> {
        self.check_keys(&Vec::from_iter(
            sources.iter().map(String::as_str).chain([target]),
        ))?;
        self.external().compose(sources, target)
    }

    fn read_records(&self, id: StreamId, offset: u64, limit: u32) -> Result<RecordPage, CallError> {
        self.check()?;
        self.read_page(id, offset, limit)
    }

    fn create_stream(&mut self, name: &str, content_type: &str) -> Result<StreamId, CallError> {
        self.check()?;
        self.create(name, content_type)
    }

    fn append_records(
        &mut self,
        id: StreamId,
        offset: u64,
        items: &[NewRecord],
    ) -> Result<u64, AppendError> {
        self.append(id, offset, items)
    }

    fn bucket_copy_object(&mut self, id: ObjectId, folder: &str) -> Result<Copied, CallError> {
        self.check_keys(&[folder])?;
        self.copy_object(id, folder)
    }

    fn scan_uploads(&self, cursor: Option<&str>, limit: u32) -> Result<UploadPage, CallError> {
        self.check()?;
        let (items, next) = external::scan(&self.external.borrow().uploads, cursor, limit);
        Ok(UploadPage { items, next })
    }

    fn abort_uploads(&mut self, items: &[Upload]) -> Result<Vec<Answer>, CallError> {
        self.check()?;
        self.calls.push(Call::Destructive("uploads.abort"));
        Ok(self.answer(items, |host, item| {
            external::remove(&mut host.external().uploads, item)
        }))
    }

    fn scan_versions(&self, cursor: Option<&str>, limit: u32) -> Result<VersionPage, CallError> {
        self.check()?;
        let (items, next) = external::scan(&self.external.borrow().versions, cursor, limit);
        Ok(VersionPage { items, next })
    }

    fn purge_versions(&mut self, items: &[Version]) -> Result<Vec<Answer>, CallError> {
        self.check()?;
        self.calls.push(Call::Destructive("versions.purge"));
        Ok(self.answer(items, |host, item| {
            external::remove(&mut host.external().versions, item)
        }))
    }

    fn write_backup(&mut self, _: bool) -> Result<Archive, CallError> {
        Err(no_backups())
    }

    fn prune_backups(&mut self, _: u64) -> Result<u32, CallError> {
        Err(no_backups())
    }
}
