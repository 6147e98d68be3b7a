//! The plan of a run: contenders, workloads and durations.

use std::time::Duration;

use quorate_benches::clusters::load::CLIENTS_MAX;
use quorate_benches::clusters::{AnyError, Workload};

use crate::contenders::NAMES;

const USAGE: &str = "usage: cluster [scale | apart MS] [--quick] [--only NAME,...] \
    [--workload NAME,...] [--clients N,...]";

const CLIENTS: [u64; 4] = [1, 8, 64, CLIENTS_MAX];

const SCALE_CLIENTS: [u64; 2] = [1, 64];

const APART_CLIENTS: [u64; 3] = [1, 64, CLIENTS_MAX];

/// See the module.
pub(crate) struct Plan {
    pub(crate) contenders: Vec<String>,
    pub(crate) workloads: Vec<Workload>,
    pub(crate) clients: Vec<u64>,
    /// How long each contender writes before anything is measured.
    pub(crate) warm_up: Duration,
    pub(crate) rounds: usize,
    /// How long a contender has its turn in each round.
    pub(crate) turn: Duration,
    /// True if the run compares cluster sizes instead of contenders.
    pub(crate) is_scale: bool,
    /// The round trip that is added between nodes, ms, if any.
    pub(crate) apart_ms: Option<u32>,
    /// True if the run measures everything at full length.
    pub(crate) is_whole: bool,
}

impl Plan {
    pub(crate) fn parse(args: &[String]) -> Result<Plan, AnyError> {
        let mut plan = Plan {
            contenders: NAMES.map(str::to_owned).to_vec(),
            workloads: Workload::ALL.to_vec(),
            clients: CLIENTS.to_vec(),
            warm_up: Duration::from_secs(10),
            rounds: 3,
            turn: Duration::from_millis(1_000),
            is_scale: false,
            apart_ms: None,
            is_whole: true,
        };
        let mut args = args.iter().peekable();
        if args.next_if(|first| *first == "scale").is_some() {
            plan.is_scale = true;
            (plan.workloads, plan.clients) = (vec![Workload::Write], SCALE_CLIENTS.to_vec());
        } else if args.next_if(|first| *first == "apart").is_some() {
            plan.apart_ms = Some(args.next().ok_or(USAGE)?.parse()?);
            plan.workloads = vec![Workload::Write, Workload::ReadLinearizable];
            plan.clients = APART_CLIENTS.to_vec();
        }
        while let Some(flag) = args.next() {
            plan.is_whole = false;
            if flag == "--quick" {
                (plan.rounds, plan.turn) = (1, Duration::from_millis(300));
                plan.warm_up = Duration::from_secs(2);
                continue;
            }
            let names = args.next().ok_or(USAGE)?.split(',');
            match flag.as_str() {
                "--only" => plan.contenders = names.map(str::to_owned).collect(),
                "--workload" => plan.workloads = names.map(str::parse).collect::<Result<_, _>>()?,
                "--clients" => plan.clients = names.map(str::parse).collect::<Result<_, _>>()?,
                _ => return Err(USAGE.into()),
            }
        }
        if let Some(name) = plan.contenders.iter().find(|name| !NAMES.contains(&name.as_str())) {
            return Err(format!("no contender `{name}`; there are {}", NAMES.join(", ")).into());
        }
        if plan.clients.iter().any(|clients| !(1..=CLIENTS_MAX).contains(clients)) {
            return Err(format!("there are 1 to {CLIENTS_MAX} clients").into());
        }
        Ok(plan)
    }
}
