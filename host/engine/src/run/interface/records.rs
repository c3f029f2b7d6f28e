//! The `records` interface.

use futures_util::TryFutureExt as _;
use wasmtime::StoreContextMut;
use wasmtime::component::{Linker, WasmList};

use super::reply::{Returned, sanitized};
use crate::bindings::generated::aedile::maintenance::records::Host;
use crate::run::context::Context;
use crate::run::page::page_len;
use crate::text::sanitize;
use crate::wit::{AppendError, CallError, ErrorKind, NewRecord, RecordPage};

const MAX_BATCH_RECORDS: usize = 10_000;
/// In Base64, this fits the smallest request limit of any PicoMQ version, which is 8 MiB.
const MAX_BATCH_BYTES: usize = 4 << 20;
/// Empty headers take memory too.
const MAX_BATCH_HEADERS: usize = 200_000;

impl Host for Context {
    async fn read(&mut self, id: u64, offset: u64, limit: u32) -> Returned<RecordPage> {
        self.count_storage(1)?;
        let limit = if limit == 0 { 0 } else { page_len(limit) };
        let max_bytes = self.limits.host_call_bytes;
        self.request("records.read", |host| {
            host.read_records(id, offset, limit, max_bytes)
        })
        .await
    }

    async fn create(&mut self, name: String, content_type: String) -> Returned<u64> {
        self.count_commands(1)?;
        self.request("records.create", |host| {
            host.create_stream(name, content_type)
        })
        .await
    }

    async fn append(
        &mut self,
        id: u64,
        offset: u64,
        items: Vec<NewRecord>,
    ) -> wasmtime::Result<Result<u64, AppendError>> {
        self.count_commands(1)?;
        let reply = self.request("records.append", |host| {
            Box::pin(host.append_records(id, offset, items).map_ok(Ok))
        });
        Ok(match reply.await? {
            Ok(Err(AppendError::Unknown(text))) => Err(AppendError::Unknown(sanitize(&text))),
            Ok(Err(AppendError::Failed(error))) | Err(error) => {
                Err(AppendError::Failed(sanitized(error)))
            }
            Ok(result) => result,
        })
    }
}

/// Replaces `append` with a binding that copies one record at a time. The generated binding copies
/// the whole batch first, and would end the tick where the plugin should get an error.
pub(crate) fn link_append(linker: &mut Linker<Context>) -> wasmtime::Result<()> {
    linker.allow_shadowing(true);
    let mut records = linker.instance(&crate::SERVED.replace('@', "/records@"))?;
    records.func_wrap_async("append", |mut store, (id, offset, items)| {
        Box::new(async move {
            store.data().check_runnable()?;
            Ok((match copy_batch(&mut store, &items) {
                Ok(items) => store.data_mut().append(id, offset, items).await?,
                Err(error) => Err(AppendError::Failed(error)),
            },))
        })
    })?;
    linker.allow_shadowing(false);
    Ok(())
}

fn copy_batch(
    store: &mut StoreContextMut<'_, Context>,
    items: &WasmList<NewRecord>,
) -> Result<Vec<NewRecord>, CallError> {
    let too_large = |limit: String| {
        CallError::new(
            ErrorKind::LimitExceeded,
            format!("nothing was appended: {limit}"),
        )
    };
    if items.len() > MAX_BATCH_RECORDS {
        return Err(too_large(format!(
            "a batch may have {MAX_BATCH_RECORDS} records"
        )));
    }
    let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    let mut batch = Vec::with_capacity(items.len());
    let mut bytes = 0;
    let mut headers = 0;
    while let Some(record) = items.get(&mut *store, batch.len()) {
        let Ok(record) = record else {
            return Err(too_large(format!(
                "the record at index {} is malformed, or exceeds the host-call-bytes limit of {} bytes",
                batch.len(),
                store.data().limits.host_call_bytes
            )));
        };
        bytes += length(&record.key) + length(&record.body);
        for header in &record.headers {
            bytes += header.name.len() + length(&header.value);
        }
        headers += record.headers.len();
        if bytes > MAX_BATCH_BYTES || headers > MAX_BATCH_HEADERS {
            return Err(too_large(format!(
                "a batch may have {} MiB and {MAX_BATCH_HEADERS} headers",
                MAX_BATCH_BYTES >> 20
            )));
        }
        batch.push(record);
    }
    if batch.is_empty() {
        return Err(CallError::new(
            ErrorKind::InvalidArgument,
            "the batch has no records",
        ));
    }
    Ok(batch)
}
