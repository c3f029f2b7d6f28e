//! Measures the record of composites: what it reclaims, the requests that it saves, and its memory.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aedile_log::{Log, LogOptions};
use aedile_ops::recovery::Undelete;
use aedile_state::{Command, CompactRequest, NOOP, ObjectId, Operation, StreamId};
use aedile_storage::object_key;
use aedile_tests_s3::Objects;
use aedile_tests_support::records;
use aedile_tests_support::s3::REGION;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::child::{self, Report, Task};
use crate::node::{self, Endpoints};
use crate::world::{EPOCH, NODE, NOW, World};
use crate::{Bar, Context, Measurement, Unit, database};

pub(super) const ABOUT: &str = "Each leader is a new process that calls the host function of the \
plugin `parts` until no work is left. Composites have 100 parts each. One leader records them; then \
they are trimmed and PicoMQ's cleaner deletes them, while no node runs. In the crash, the next \
leader gets SIGKILL at its first delete request.\n\n\
Requests are counted by a simulated S3 service, with the record at its largest number of files. \
A failover also checks for a fork by replaying the archive's newest chain, with one request for \
each file. It has 99 here, and can have a day's backups, whatever the number of composites. \
Memory is the peak above that of a process that only loads the catalog. The undeleted stream has \
10 parts, and its deletion is still among the database's rows. After PicoMQ's next snapshot, a \
preview also reads every file of the archive's newest chain.";

const PARTS: usize = 100;
/// The offsets in each part.
const LENGTH: u64 = 10;
/// Each adds a file to the record, which is rewritten once it has 100.
const CHANGES: usize = 99;
const REQUESTS: Bar = Bar::AtMost(200.0, "");

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let mut measurements = Vec::new();
    for (what, crashes) in [("in scheduled passes", false), ("through a crash", true)] {
        let share = Box::pin(reclaimed(context, crashes)).await?;
        let what = format!("leaked bytes reclaimed {what}");
        measurements.push(measurement(
            what,
            Unit::Percent,
            share,
            Bar::AtLeast(100.0, ""),
        ));
    }
    measurements.extend(Box::pin(requests_and_memory(context)).await?);
    Ok(measurements)
}

fn measurement(what: String, unit: Unit, value: f64, bar: Bar) -> Measurement {
    Measurement::new(what, unit, [value].into_iter().collect()).must(bar)
}

/// The percentage of the leaked bytes that later leaders delete.
async fn reclaimed(context: &Context, crashes: bool) -> anyhow::Result<f64> {
    let (mut world, service) = (World::new(), Service::start().await?);
    service.linked(&mut world, 1, Stored::All);
    let count = context.size(50, 20, 2);
    let linked: Vec<_> = (0..count)
        .map(|_| service.linked(&mut world, PARTS, Stored::All))
        .collect();
    let cluster = Cluster::new(context, &mut world, &service).await?;
    cluster.lead().await?;

    for Linked {
        stream, composite, ..
    } in &linked
    {
        let end = PARTS as u64 * LENGTH;
        world.apply(Command::TrimStream {
            node: NODE,
            node_epoch: EPOCH,
            stream: *stream,
            epoch: 1,
            new_start_offset: end,
        });
        compact(
            &mut world,
            *stream,
            (NOOP, 0),
            end..end,
            &[*composite],
            Operation::Delete,
        );
        service.clean(&mut world, *composite);
    }
    cluster.append(&mut world).await?;
    let stored = || {
        let objects = service.objects();
        let parts = linked.iter().flat_map(|composite| &composite.parts);
        let parts = parts.filter_map(|id| objects.keys.get(&object_key(id.0)));
        parts.map(|bytes| bytes.len() as f64).sum::<f64>()
    };
    let leaked = stored();
    if crashes {
        tokio::select! {
            biased;
            () = service.inner.has_deleted.cancelled() => {}
            report = cluster.lead() => anyhow::bail!("the leader was not killed: {report:?}"),
        }
    }
    cluster.lead().await?;
    cluster.log.close().await;
    Ok(100.0 * (1.0 - stored() / leaked))
}

async fn requests_and_memory(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let (mut world, service) = (World::new(), Service::start().await?);
    let small = service.linked(&mut world, 10, Stored::All);
    let count = context.size(10_000, 1_000, 20);
    let linked = (0..count).map(|_| service.linked(&mut world, PARTS, Stored::Composite).stream);
    let streams = Vec::from_iter(linked);
    // A name record without a content type, an expiry or producers.
    let value = [&[1][..], &small.stream.0.to_be_bytes(), &[0; 40]].concat();
    let key = "/orders".to_owned();
    world.apply(Command::PutKv {
        key: key.clone(),
        value,
    });
    let cluster = Cluster::new(context, &mut world, &service).await?;
    let catalog = child::spawn(&context.binary, Task::Open, &cluster.endpoints.url).await?;
    let memory =
        |report: Report| report.peak.saturating_sub(catalog.peak) as f64 / f64::from(1 << 20);

    let ticks = node::term(&context.clock, &cluster.endpoints).await?;
    node::reclaim_in(&ticks).await?;
    for _ in 0..context.size(CHANGES, CHANGES, 2) {
        service.linked(&mut world, 2, Stored::All);
        cluster.append(&mut world).await?;
        node::reclaim_in(&ticks).await?;
        let written = ticks.host("backup").await?.0.write_backup(false).await;
        anyhow::ensure!(matches!(written, Ok(Ok(_))), "{written:?}");
    }
    ticks.end().await;
    service.requests();
    let live = cluster.lead().await?;
    let replay = service.inner.chain_requests.load(Ordering::Relaxed);
    let failover = service.requests();

    let operator = node::operator(&cluster.endpoints)?;
    let explained = operator.explain(&small.parts[0].to_string()).await?;
    let answer = explained.explanation.state.answer;
    anyhow::ensure!(answer.contains("part of the live composite"), "{answer}");
    let explain = service.requests();

    world.apply(Command::DeleteKv { key: key.clone() });
    delete(&mut world, small.stream);
    service.clean(&mut world, small.composite);
    cluster.append(&mut world).await?;
    let preview = operator
        .undelete(&Undelete::new(&key), &Default::default())
        .await?;
    anyhow::ensure!(preview.deleted.complete, "{preview:?}");
    let undelete = service.requests();

    streams
        .into_iter()
        .for_each(|stream| delete(&mut world, stream));
    cluster.append(&mut world).await?;
    let trash = cluster.lead().await?;
    anyhow::ensure!(
        trash.objects >= count * PARTS,
        "{} parts wait",
        trash.objects
    );
    cluster.log.close().await;

    let requests = |what, requests: u64| {
        let what = format!("{count} composites: {what}");
        measurement(what, Unit::Count("requests"), requests as f64, REQUESTS)
    };
    let memory = |what, report| {
        let what = format!("memory for {} parts {what}", count * PARTS);
        measurement(what, Unit::Mebibytes, memory(report), Bar::AtMost(64.0, ""))
    };
    Ok(vec![
        requests("after a failover", failover),
        requests("the same without replaying the backups", failover - replay),
        requests("explain a part", explain),
        requests("preview an undelete", undelete),
        memory("of live composites", live),
        memory("in the trash", trash),
    ])
}

/// Replaces `sources` with an object of this id and size, which is a composite unless it is [`NOOP`].
fn compact(
    world: &mut World,
    stream: StreamId,
    (object, object_size): (ObjectId, u64),
    offsets: std::ops::Range<u64>,
    sources: &[ObjectId],
    operation: Operation,
) {
    let request = CompactRequest {
        object,
        object_size,
        stream,
        stream_epoch: 1,
        start_offset: offsets.start,
        end_offset: offsets.end,
        attributes: u32::from(object != NOOP),
        sources: sources.to_vec(),
        operations: vec![operation; sources.len()],
    };
    world.apply(Command::CompactStreamObject {
        node: NODE,
        node_epoch: EPOCH,
        now_ms: NOW,
        request,
    });
}

fn delete(world: &mut World, stream: StreamId) {
    let (node, node_epoch, epoch) = (NODE, EPOCH, 1);
    world.apply(Command::CloseStream {
        node,
        node_epoch,
        stream,
        epoch,
    });
    world.apply(Command::DeleteStream {
        node,
        node_epoch,
        stream,
        epoch,
    });
}

/// A stream whose records are in one composite.
struct Linked {
    stream: StreamId,
    composite: ObjectId,
    parts: Vec<ObjectId>,
}

/// What the service stores of it.
#[derive(PartialEq)]
enum Stored {
    All,
    Composite,
}

/// A database, and the client through which PicoMQ's commands reach it.
struct Cluster<'a> {
    context: &'a Context,
    endpoints: Endpoints,
    log: Log,
    _dir: tempfile::TempDir,
}

impl<'a> Cluster<'a> {
    async fn new(
        context: &'a Context,
        world: &mut World,
        service: &Service,
    ) -> anyhow::Result<Self> {
        let (dir, snapshot) = (tempfile::tempdir()?, world.state.encode_snapshot());
        let url = database::with_snapshot(&dir.path().join("meta.db"), &snapshot).await?;
        world.take_commands();
        Ok(Self {
            context,
            log: Log::open(&url, LogOptions::default(), context.clock.clone()).await?,
            endpoints: Endpoints {
                url: url.expose(),
                storage: service.uri.clone(),
                rate: None,
            },
            _dir: dir,
        })
    }

    async fn append(&self, world: &mut World) -> anyhow::Result<()> {
        for commands in world.take_commands().chunks(256) {
            self.log.propose(commands.to_vec()).await?;
        }
        Ok(())
    }

    async fn lead(&self) -> anyhow::Result<Report> {
        let endpoints = serde_json::to_string(&self.endpoints)?;
        child::spawn(&self.context.binary, Task::Reclaim, &endpoints).await
    }
}

/// A simulated S3 service that counts requests.
struct Service {
    uri: String,
    inner: Arc<Inner>,
    /// Stops the server when it is dropped.
    _tasks: JoinSet<()>,
}

#[derive(Default)]
struct Inner {
    objects: Mutex<Objects>,
    requests: AtomicU64,
    /// Those for the files of a backup chain.
    chain_requests: AtomicU64,
    has_deleted: CancellationToken,
}

impl Inner {
    fn objects(&self) -> MutexGuard<'_, Objects> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Service {
    async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (inner, mut tasks) = (Arc::new(Inner::default()), JoinSet::new());
        let service = inner.clone();
        tasks.spawn(aedile_tests_s3::listen(listener, move |request| {
            service.requests.fetch_add(1, Ordering::Relaxed);
            if request.key.starts_with("aedile/backup/0") {
                service.chain_requests.fetch_add(1, Ordering::Relaxed);
            }
            if request.is_delete() {
                service.has_deleted.cancel();
            }
            std::future::ready(service.objects().serve(&request))
        }));
        Ok(Self {
            uri: format!("-2@s3://parts?region={REGION}&endpoint=http://{address}&pathStyle=true"),
            inner,
            _tasks: tasks,
        })
    }

    fn objects(&self) -> MutexGuard<'_, Objects> {
        self.inner.objects()
    }

    /// The number of requests since the last call.
    fn requests(&self) -> u64 {
        self.inner.chain_requests.store(0, Ordering::Relaxed);
        self.inner.requests.swap(0, Ordering::Relaxed)
    }

    /// Creates a stream with `count` objects, and merges them into a composite.
    fn linked(&self, world: &mut World, count: usize, stored: Stored) -> Linked {
        let stream = world.stream();
        let parts = world.stream_objects(&vec![stream; count]);
        let composite = world.prepare(1).next().unwrap_or(NOOP);
        let (links, end) = (
            parts.iter().map(|id| id.0).collect::<Vec<_>>(),
            count as u64 * LENGTH,
        );
        let bytes = records::object(&[(stream.0, 0..end)], &links);
        let object = (composite, bytes.len() as u64);
        compact(world, stream, object, 0..end, &parts, Operation::KeepData);
        world.apply(Command::CleanDestroyedObjects {
            objects: parts.clone(),
        });
        let keys = &mut self.objects().keys;
        keys.insert(object_key(composite.0), bytes.into());
        for (&id, start) in links.iter().zip((0..end).step_by(LENGTH as usize)) {
            if stored == Stored::All {
                let bytes = records::object(&[(stream.0, start..start + LENGTH)], &[]);
                keys.insert(object_key(id), bytes.into());
            }
        }
        Linked {
            stream,
            composite,
            parts,
        }
    }

    /// Deletes a marked composite as PicoMQ's cleaner does.
    fn clean(&self, world: &mut World, composite: ObjectId) {
        self.objects().keys.remove(&object_key(composite.0));
        world.apply(Command::CleanDestroyedObjects {
            objects: vec![composite],
        });
    }
}
