//! Checks the scheduling rules exhaustively for each kind of schedule.

use aedile_tests_model::explore::exhaust;
use aedile_tests_model::scheduler::{Budget, SchedulerModel, Timetable};

#[test]
fn every_tick_has_a_reason_and_no_trigger_starves() {
    let budget = Budget {
        requests: 3,
        unfinished_ticks: 3,
        slow_ticks: 1,
        swaps: 1,
        leader_changes: 1,
    };
    for timetable in [Timetable::Interval, Timetable::Cron, Timetable::OnDemand] {
        let model = SchedulerModel { timetable, budget };
        assert!(exhaust(&format!("{timetable:?}"), model) > 1000);
    }
}
