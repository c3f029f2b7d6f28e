//! The peak memory of a node that starts with many instances of one module.

use super::Workload;
use super::installation::{GRANTS, Installation};
use crate::benchmarks::languages::{build, template};
use crate::process::mebibytes;
use crate::{Bar, Measurement, Samples, Scale, Unit};

#[derive(Default)]
struct Peaks {
    loaded: Samples,
    after_runs: Samples,
}

pub(super) async fn measure(workload: &Workload<'_>) -> anyhow::Result<Vec<Measurement>> {
    let (language, module, grants) = match workload.context.scale {
        Scale::Toy => ("C", workload.module.into(), GRANTS),
        Scale::Quick | Scale::Full => {
            let dir = tempfile::tempdir()?;
            let module = build(&template(dir.path(), "python")?)?;
            ("Python", module.bytes, "--grant=commands.put-kv")
        }
    };
    // The deploy compiles the module into the nodes' cache.
    let mut cluster = Installation::new(&module, &[grants, "--on-demand"]).await?;
    let one = peaks(workload, &mut cluster).await?;
    cluster.grow_to(workload.context.size(50, 50, 3)).await?;
    let many = peaks(workload, &mut cluster).await?;

    let row = |what: &str, many, one| {
        Measurement::new(what, Unit::Mebibytes, many).beside("one instance", one)
    };
    let what = format!(
        "peak memory at start-up, {} {language} instances",
        cluster.jobs
    );
    Ok(vec![
        row(&what, many.loaded, one.loaded).must(Bar::RatioAtMost(1.5)),
        row(
            "the peak after a requested run of each",
            many.after_runs,
            one.after_runs,
        ),
    ])
}

async fn peaks(workload: &Workload<'_>, cluster: &mut Installation) -> anyhow::Result<Peaks> {
    let mut peaks = Peaks::default();
    for _ in 0..workload.rounds {
        cluster.start_node().await?;
        let peak = || mebibytes(cluster.leader().process.id(), "VmHWM");
        peaks.loaded.push(peak()?);
        cluster.run_all().await?;
        peaks.after_runs.push(peak()?);
        cluster.stop();
    }
    Ok(peaks)
}
