//! The contract guest in Rust. tests/contract.rs describes the cases.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, UNIX_EPOCH};

use aedile_plugin::{Failure, Host, Plugin, Report, RunTrigger};
use serde::Deserialize;

struct Contract;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Config {
    case: String,
    top: Option<u8>,
}

impl Plugin for Contract {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        assert!(config.case != "crash-in-configure", "boom");
        match config.top {
            None | Some(1..=100) => Ok(()),
            Some(_) => Err("configuration: top must be from 1 to 100".to_owned()),
        }
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let mut summary = "ok".to_owned();
        match config.case.as_str() {
            "retry" => return Err(Failure::retry(Duration::from_millis(1500), "later")),
            "reject" => return Err(Failure::Reject("never".to_owned())),
            "crash" => {
                println!("before");
                panic!("boom");
            }
            "crash-without-sdk" => {
                drop(std::panic::take_hook());
                panic!("boom");
            }
            "exit" => std::process::exit(3),
            "print" => {
                println!("straße {}", 1);
                host.error("logged");
                eprintln!("warning");
                print!("last");
            }
            "flood" => {
                (0..1000).for_each(|line| println!("{line:068}"));
                panic!("boom");
            }
            "library" => summary = format!("2024-{:02}-29 {:.2}", 2, 1.5),
            "time" => summary = UNIX_EPOCH.elapsed().unwrap().as_secs().to_string(),
            "random" => summary = RandomState::new().hash_one(0).to_string(),
            "nap" => std::thread::sleep(Duration::from_millis(50)),
            "sleep" => std::thread::sleep(Duration::from_secs(3600)),
            "sandbox" => {
                assert!(std::env::var_os("PATH").is_none());
                assert!(std::fs::metadata(".").is_err());
            }
            "run" => {
                let run = host.current_run()?;
                let trigger = match run.trigger {
                    RunTrigger::Schedule => "schedule",
                    RunTrigger::Request => "request",
                    RunTrigger::Pass => "pass",
                };
                summary = format!("{} {trigger} {}", run.id, run.scheduled_at.unwrap_or(-1));
            }
            "host-error" => drop(host.expire_reservations()?),
            "bucket" if host.bucket_get("file", 0, 100)?.is_none() => {
                host.bucket_put("file", &[0, 255])?;
            }
            "outside" => host.bucket_put("../file", &[])?,
            _ => {}
        }
        Ok(Report {
            summary,
            ..Report::idle()
        })
    }
}

aedile_plugin::export!(Contract);
