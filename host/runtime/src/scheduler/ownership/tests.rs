//! Explores every interleaving of three leases whose terms begin, end and give up a plugin.

use super::*;

const LEASES: [&str; 3] = ["a", SHARED_LEASE, "z"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Term {
    Vacant,
    Idle,
    HasRead(Claims<'static>),
    HasDecided(Claims<'static>, Step<'static>),
    Writing(&'static str, Claim),
    Ticking,
}

type World = (Claims<'static>, [Term; 3]);

/// The world after the next action of a term that wants the plugin.
fn act((mut claims, mut terms): World, index: usize) -> World {
    let is_active = |name: &str| {
        (LEASES.iter().zip(&terms)).any(|(lease, term)| *lease == name && *term != Term::Vacant)
    };
    terms[index] = match &terms[index] {
        Term::Vacant | Term::Ticking => Term::Idle,
        Term::Idle if claims.step(LEASES[index], |_| true) == Step::Tick => Term::Ticking,
        Term::Idle => Term::HasRead(claims.clone()),
        Term::HasRead(seen) => match seen.step(LEASES[index], is_active) {
            // This only keeps the number of states down.
            Step::Wait => Term::Idle,
            step => Term::HasDecided(seen.clone(), step),
        },
        Term::HasDecided(seen, _) if *seen != claims => Term::Idle,
        &Term::HasDecided(_, step) => match step {
            Step::Tick => Term::Ticking,
            Step::Wait => Term::Idle,
            Step::Set(lease, claim) => Term::Writing(lease, claim),
        },
        &Term::Writing(lease, claim) => {
            claims.0.insert(lease, claim);
            Term::Idle
        }
    };
    (claims, terms)
}

#[test]
fn two_leases_never_tick_at_once_and_one_always_gets_to() {
    let initial = [Claim::Released, Claim::Held, Claim::Released];
    let claims = Claims(LEASES.into_iter().zip(initial).collect());
    let mut open = vec![(claims, [const { Term::Vacant }; 3])];
    let mut seen = BTreeSet::new();
    while let Some(world) = open.pop() {
        if !seen.insert(world.clone()) {
            continue;
        }
        let (claims, terms) = &world;
        let ticking = terms.iter().filter(|term| **term == Term::Ticking);
        assert!(ticking.count() <= 1, "{world:?}");
        for (index, lease) in LEASES.into_iter().enumerate() {
            let with = |term| {
                let mut next = world.clone();
                next.1[index] = term;
                next
            };
            open.extend([act(world.clone(), index), with(Term::Vacant)]);
            if terms[index] == Term::Idle && claims.is_contested(lease) {
                open.push(with(Term::Writing(lease, Claim::Released)));
            }
        }
    }
    let is_at_rest = |term: &Term| matches!(term, Term::Idle | Term::Vacant);
    seen.retain(|(_, terms)| terms.iter().all(is_at_rest) && terms.contains(&Term::Idle));
    for start in seen {
        let mut world = start.clone();
        let holders = (0..LEASES.len()).filter(|&index| start.1[index] == Term::Idle);
        let ticks = holders.cycle().take(60).any(|index| {
            world = act(world.clone(), index);
            world.1.contains(&Term::Ticking)
        });
        assert!(ticks, "{start:?}");
    }
}

#[test]
fn a_plugin_that_returns_to_the_shared_lease_leaves_no_record() {
    let mut state = State::new();
    for lease in ["sweeps", SHARED_LEASE] {
        while let Step::Set(lease, claim) =
            Claims::read(&state, &prefix("job")).step(lease, |_| false)
        {
            state.apply(&write("job", lease, claim)).expect("a write");
        }
        assert_eq!(Claims::read(&state, &prefix("job")).of(lease), Claim::Held);
    }
    assert_eq!(state.kv_scan(PREFIX, None).count(), 0);
}
