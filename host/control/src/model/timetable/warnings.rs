//! Valid cron expressions that probably do not mean what their author intended.
//!
//! Stored schedules depend on an expression's meaning, so these still parse, and only a command that
//! sets one refuses it. Each rule corrects the fields for the next one, so that one suggestion answers
//! every doubt.

use super::cron::{Cron, cron_zone, interval_spelling};
use super::fields::Field::{self, Day, Hour, Minute, Month, Second, Weekday};
use super::fields::{Fields, Item, WEEKDAYS};

/// Before the days of the month, it says that they are in addition to the weekdays. Every release
/// reads it as the sign of a number, so it changes no expression's times.
const EITHER_DAY: char = '+';

/// Why a valid expression probably does not mean what was intended, with a plain spelling of each
/// reading. For example, `0 3 */1 * 0` runs daily, and Quartz numbers the weekdays differently.
pub fn cron_warning(text: &str) -> Option<String> {
    let Warnings {
        mut reasons,
        meant,
        literal,
    } = warnings(text)?;
    reasons.extend(meant.map(|meant| match meant {
        Meant::Cron(cron) => format!("you probably meant `{cron}`"),
        Meant::Interval(interval) => format!(
            "for a fixed interval at all times, use {}",
            interval_spelling(&interval)
        ),
    }));
    reasons.push(format!("for the times that it has now, write `{literal}`"));
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    Some(format!("`{text}`: {}", reasons.join("; ")))
}

#[derive(Debug)]
struct Warnings {
    reasons: Vec<String>,
    /// `None` if the corrections give no other schedule that is plain.
    meant: Option<Meant>,
    /// A plain expression with the same times.
    literal: String,
}

/// The schedule that was probably meant.
#[derive(Debug, PartialEq)]
enum Meant {
    Cron(String),
    Interval(String),
}

/// `None` if the expression is plain, invalid or too long to examine.
fn warnings(text: &str) -> Option<Warnings> {
    // Enough to list every value of every field. The search takes quadratic time.
    const MAX_BYTES: usize = 1024;
    if text.len() > MAX_BYTES {
        return None;
    }
    let written = Fields::split(&Cron::parse(text).ok()?.text)?;
    let mut fields = written.clone();
    let (reasons, interval) = correct(&mut fields);
    if reasons.is_empty() {
        return None;
    }
    let in_zone = |fields: &Fields| match cron_zone(text) {
        Some(zone) => format!("CRON_TZ={zone} {fields}"),
        None => fields.to_string(),
    };
    let (corrected, literal) = (in_zone(&fields), in_zone(&spell_out(written)));
    let is_plain = Cron::parse(&corrected).is_ok() && correct(&mut fields).0.is_empty();
    let meant = match interval {
        Some(interval) if interval.exceeds_field || corrected == literal => {
            Some(Meant::Interval(interval.text))
        }
        _ => (is_plain && corrected != literal).then_some(Meant::Cron(corrected)),
    };
    Some(Warnings {
        reasons,
        meant,
        literal,
    })
}

/// Applies every rule. Returns their reasons, and the interval that a step stands for.
fn correct(fields: &mut Fields) -> (Vec<String>, Option<StepInterval>) {
    let mut reasons = Vec::from_iter(trailing_year(fields));
    reasons.extend(misplaced_name(fields, Weekday));
    reasons.extend(misplaced_name(fields, Month));
    reasons.extend(quartz_weekdays(fields));
    reasons.extend(either_day(fields));
    let mut interval = None;
    for field in Field::ALL {
        while let Some(step) = long_step(fields, field) {
            reasons.push(step.reason);
            interval = step.interval.or(interval);
        }
    }
    (reasons, interval)
}

/// The fields as the parser reads them, in a spelling that no rule doubts.
fn spell_out(mut fields: Fields) -> Fields {
    for field in Field::ALL {
        fields[field] = field.as_read(&fields[field]);
        while cut_long_step(&mut fields, field).is_some() {}
    }
    let is_doubtful = |fields: &Fields| either_day(&mut fields.clone()).is_some();
    if !is_doubtful(&fields) {
        return fields;
    }
    if fields.matches_all(Day) || fields.matches_all(Weekday) {
        (fields[Day], fields[Weekday]) = ("*".to_owned(), "*".to_owned());
        return fields;
    }
    fields[Day] = fields[Day].replace('*', "1-31");
    fields[Weekday] = fields[Weekday].replace('*', "0-6");
    if fields[Day].starts_with(|first: char| first.is_ascii_digit()) {
        fields[Day].insert(0, EITHER_DAY);
    }
    fields
}

/// Amazon EventBridge's form also has six fields, but starts with minutes and ends with the year.
fn trailing_year(fields: &mut Fields) -> Option<String> {
    // Its day fields are the hour and the month here.
    let has_placeholder = fields[Hour] == "?" || fields[Month] == "?";
    let has_early_weekday =
        Weekday.is_named_in(&fields[Month]) && fields[Hour] == "*" && fields[Weekday] == "*";
    if fields[Second].is_empty() || !(has_placeholder || has_early_weekday) {
        return None;
    }
    fields.drop_last();
    Some(
        "it has six fields, so the first is seconds, not minutes, and the last is not a year"
            .into(),
    )
}

/// The parser reads a name as its number in any field, so the month `MON` is January.
fn misplaced_name(fields: &mut Fields, home: Field) -> Option<String> {
    let is_misplaced = |field: &Field| *field != home && home.is_named_in(&fields[*field]);
    let field = Field::ALL.into_iter().find(is_misplaced)?;
    let reason = format!(
        "`{}` names a {}, but is read as a number in the field for the {}",
        fields[field],
        home.name(),
        field.name()
    );
    fields.swap(field, home);
    Some(reason)
}

/// Quartz and EventBridge count from Sunday as 1, and require `?` beside a weekday.
fn quartz_weekdays(fields: &mut Fields) -> Option<String> {
    if fields[Day] != "?" || fields.matches_all(Weekday) {
        return None;
    }
    let by_name = |text: &str| {
        if Weekday.is_named_in(text) {
            return Some(text.to_owned());
        }
        let item = Item::parse(Weekday, text)?;
        // They have no weekday 0, so an expression with one is not theirs.
        let days = item.numbers().map(|number| number.checked_sub(1));
        weekday_names(days.collect::<Option<Vec<_>>>()?, item.nth)
    };
    let items: Option<Vec<_>> = fields[Weekday].split(',').map(by_name).collect();
    let named = items?.join(",");
    if named == fields[Weekday] {
        return None;
    }
    fields[Weekday] = named;
    Some("weekday 1 is Monday here, but Sunday in Quartz and EventBridge, so use names".into())
}

/// Ascending weekdays by name, such as `MON-FRI` or `SAT#1`.
fn weekday_names(days: Vec<usize>, nth: Option<&str>) -> Option<String> {
    let suffix = nth.map(|nth| format!("#{nth}")).unwrap_or_default();
    let name = |day: &usize| Some(format!("{}{suffix}", WEEKDAYS.get(*day)?));
    let names: Vec<_> = days.iter().map(name).collect::<Option<_>>()?;
    let is_range = nth.is_none() && days.is_sorted_by(|day, next| day + 1 == *next);
    Some(match &names[..] {
        [first, _, .., last] if is_range => format!("{first}-{last}"),
        _ => names.join(","),
    })
}

/// Two day fields add up, unless one is exactly a wildcard. In a crontab, both must match if one
/// merely starts with `*`.
fn either_day(fields: &mut Fields) -> Option<String> {
    let is_explicit = fields[Day].starts_with(EITHER_DAY);
    if is_explicit || fields.is_wildcard(Day) || fields.is_wildcard(Weekday) {
        return None;
    }
    let either = format!(
        "either the day of the month `{}` or the weekday `{}` is enough for a run",
        fields[Day], fields[Weekday]
    );
    let (dropped, consequence) = match (fields.matches_all(Day), fields.matches_all(Weekday)) {
        (true, true) => return None,
        (true, false) => (Day, ", so it runs every day"),
        (false, true) => (Weekday, ", so it runs every day"),
        (false, false) => match nth_weekdays(fields) {
            Some(weekdays) => {
                fields[Weekday] = weekdays;
                (Day, "")
            }
            None => {
                let is_stepped = |field: &Field| fields[*field].starts_with(['*', '?']);
                let stepped = [Day, Weekday].into_iter().find(is_stepped)?;
                (stepped, ", and an expression cannot require both")
            }
        },
    };
    fields[dropped] = "*".to_owned();
    Some(either + consequence)
}

/// The weekday field that matches when both day fields do, if the days are whole weeks of the month.
fn nth_weekdays(fields: &Fields) -> Option<String> {
    let days = fields.values(Day)?;
    let weekdays = Vec::from_iter(fields.values(Weekday)?);
    let mut weeks: Vec<_> = days.iter().map(|day| day.div_ceil(7)).collect();
    weeks.dedup();
    if days.len() != weeks.len() * 7 {
        return None;
    }
    let in_week = |week: &usize| weekday_names(weekdays.clone(), Some(&week.to_string()));
    let items: Option<Vec<_>> = weeks.iter().map(in_week).collect();
    Some(items?.join(","))
}

/// A step that leaves its range at once, such as `*/90` for minutes.
struct LongStep {
    reason: String,
    /// The interval that it stands for, unless a step in a larger field does.
    interval: Option<StepInterval>,
}

/// A step as a duration.
struct StepInterval {
    text: String,
    /// Whether it is longer than its whole field, so that no expression has it.
    exceeds_field: bool,
}

/// Replaces the first long step in a field by the only value that it matches. Returns the reason and
/// the step.
fn cut_long_step(fields: &mut Fields, field: Field) -> Option<(String, usize)> {
    let mut items: Vec<_> = fields[field].split(',').map(str::to_owned).collect();
    let (text, only, step) = items.iter_mut().find_map(|text| {
        let Item { range, step, nth } = Item::parse(field, text)?;
        let nth = nth.map(|nth| format!("#{nth}")).unwrap_or_default();
        let only = format!("{}{nth}", range.start());
        // A step of one cycle, such as `*/60` or `30/60`, means what it says.
        let is_long = step > field.cycle() || (step < field.cycle() && step > range.count());
        is_long.then_some((text, only, step))
    })?;
    let reason = format!(
        "a step does not continue past the end of its range, so `{text}` matches only {} {only}",
        field.name()
    );
    *text = only;
    fields[field] = items.join(",");
    Some((reason, step))
}

/// Cuts the first long step in a field, and moves it to a larger field if that can have it.
fn long_step(fields: &mut Fields, field: Field) -> Option<LongStep> {
    let (reason, step) = cut_long_step(fields, field)?;
    let unit = match field {
        Second => Some("s"),
        Minute => Some("m"),
        Hour => Some("h"),
        Day | Weekday => Some("d"),
        // No interval is longer than a year.
        Month => None,
    };
    let mut interval = None;
    if let Some((larger, step)) = larger_step(fields, field, step) {
        fields[larger] = format!("*/{step}");
    } else {
        interval = unit.map(|unit| StepInterval {
            text: format!("{step}{unit}"),
            exceeds_field: step > field.cycle(),
        });
    }
    Some(LongStep { reason, interval })
}

/// The same step in the next larger unit, if that field is free and the runs are evenly spaced.
fn larger_step(fields: &Fields, field: Field, step: usize) -> Option<(Field, usize)> {
    let larger = match field {
        Second => Minute,
        Minute => Hour,
        Hour | Day | Month | Weekday => return None,
    };
    let cycles = step / field.cycle();
    let is_even = step.is_multiple_of(field.cycle()) && larger.cycle().is_multiple_of(cycles);
    (is_even && fields.is_wildcard(larger)).then_some((larger, cycles))
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;

    use super::super::{check_cron, cron_local_time, next_cron_runs};
    use super::*;

    /// Friday, 2027-01-01T00:00:00Z.
    const NOW: UnixMillis = UnixMillis(1_798_761_600_000);

    #[test]
    fn suggestions_are_plain_and_run_when_intended() {
        for (text, meant, second_run) in [
            ("0 3 */1 * 0", "0 3 * * 0", "01-10 03"),
            ("0 3 1-31 * sun", "0 3 * * SUN", "01-10 03"),
            ("0 3 1/1 * 0", "0 3 * * 0", "01-10 03"),
            ("0 3 */2 * 0", "0 3 * * 0", "01-10 03"),
            ("0 3 1 * */1", "0 3 1 * *", "02-01 03"),
            ("0 3 L * MON-SUN", "0 3 L * *", "02-28 03"),
            ("0 3 1-7 * */7", "0 3 * * SUN#1", "02-07 03"),
            ("0 3 */100,1-7 * 1", "0 3 * * MON#1", "02-01 03"),
            ("0 3 1-7,15-21 * 2", "0 3 * * TUE#1,TUE#3", "01-19 03"),
            ("0 0 12 ? * 6", "0 0 12 ? * FRI", "01-08 12"),
            ("0 0 12 ? * 2-6", "0 0 12 ? * MON-FRI", "01-04 12"),
            ("0 0 12 ? * 1,7", "0 0 12 ? * SUN,SAT", "01-03 12"),
            ("0 0 12 ? * 2/2", "0 0 12 ? * MON,WED,FRI", "01-04 12"),
            ("0 0 12 ? * 6L", "0 0 12 ? * FRI#L", "02-26 12"),
            ("0 0 12 ? * 6#3", "0 0 12 ? * FRI#3", "02-19 12"),
            ("0 3 * * ? *", "0 3 * * ?", "01-02 03"),
            ("0 3 ? * 2 *", "0 3 ? * MON", "01-11 03"),
            ("0 3 * * MON *", "0 3 * * MON", "01-11 03"),
            ("0 3 * MON *", "0 3 * * MON", "01-11 03"),
            ("0 3 MON * *", "0 3 * * MON", "01-11 03"),
            ("0 3 * * JUL", "0 3 * JUL *", "07-02 03"),
            ("0 3 * MON FEB", "0 3 * FEB MON", "02-08 03"),
            ("*/120 * * * *", "0 */2 * * *", "01-01 04"),
            ("*/120 * */1 MON *", "0 */2 * * MON", "01-04 02"),
            ("0 3 */1 * 0 Japan", "CRON_TZ=Japan 0 3 * * 0", "01-10 03"),
        ] {
            let found = warnings(text).expect(text).meant;
            assert_eq!(found, Some(Meant::Cron(meant.to_owned())), "{text}");
            assert_eq!(cron_warning(meant), None);
            let run = cron_local_time(meant, next_cron_runs(meant, NOW, 2)[1]).unwrap();
            assert_eq!(
                run.strftime("%Y-%m-%d %H:%M:%S").to_string(),
                format!("2027-{second_run}:00:00"),
                "{text}"
            );
        }
    }

    #[test]
    fn a_step_that_cron_cannot_express_suggests_an_interval() {
        for (text, interval) in [
            ("*/90 * * * * *", "90s"),
            ("*/90 * * * *", "90m"),
            ("0-59/90 * * * *", "90m"),
            ("0 0/48 * * *", "48h"),
            ("0 9-17/12 * * *", "12h"),
            ("0 0 */45 * *", "45d"),
            ("0 0 * * */14", "14d"),
        ] {
            let found = warnings(text).expect(text).meant;
            assert_eq!(found, Some(Meant::Interval(interval.to_owned())));
        }
    }

    #[test]
    fn the_literal_reading_is_spelt_out() {
        for (text, literal) in [
            ("0 3 1-7 * MON", "0 3 +1-7 * MON"),
            ("0 3 */2 * 1", "0 3 +1-31/2 * 1"),
            ("0 3 L * */2", "0 3 L * 0-6/2"),
            ("0 3 */1 * 0", "0 3 * * *"),
            ("0 0 12 ? * 6", "0 0 12 * * 6"),
            ("0 3 * * ? *", "0 3 * * * *"),
            ("*/90 * * * *", "0 * * * *"),
            ("0 3 * MON * Japan", "CRON_TZ=Japan 0 3 * 1 *"),
        ] {
            assert_eq!(warnings(text).expect(text).literal, literal);
            let warning = cron_warning(text).expect(text);
            assert!(warning.contains(&format!("`{literal}`")), "{warning}");
        }
    }

    #[test]
    fn both_readings_are_plain_and_the_literal_one_keeps_the_times() {
        let times = ["0 3", "*/90 ?", "0 9-17/12", "0 0 ?", "MON 0 3"];
        let days = "* ? */1 */2 ?/2 */45 1-7 1-31 */100,1-7 8-14 L 15W,*/3 TUE";
        let weekdays = "* ? 6 MON */2 */6 */14 0-7 5-6/3#2 FRI-SUN 6L JUL";
        let mut doubtful = 0;
        for (time, month) in times.into_iter().zip(["*", "?", "MON", "*/13", "FEB"]) {
            for (day, weekday) in days
                .split(' ')
                .flat_map(|day| weekdays.split(' ').map(move |weekday| (day, weekday)))
            {
                let text = format!("{time} {day} {month} {weekday}");
                let Some(Warnings { meant, literal, .. }) = warnings(&text) else {
                    continue;
                };
                doubtful += 1;
                assert_eq!(cron_warning(&literal), None, "{text}");
                let runs = |text| next_cron_runs(text, NOW, 40);
                assert_eq!(runs(&literal), runs(&text), "{text} as {literal}");
                if let Some(Meant::Cron(meant)) = meant {
                    assert_eq!((check_cron(&meant), cron_warning(&meant)), (Ok(()), None));
                }
            }
        }
        assert!(doubtful > 500, "{doubtful}");
    }

    #[test]
    fn an_oversized_expression_is_not_examined() {
        let steps = |count| format!("{} * * * *", vec!["*/90"; count].join(","));
        assert!(cron_warning(&steps(2)).is_some());
        assert_eq!(cron_warning(&steps(10_000)), None);
    }

    #[test]
    fn every_doubt_is_reported_but_no_invalid_suggestion() {
        assert_eq!(warnings("*/120 * */1 MON *").unwrap().reasons.len(), 3);
        assert_eq!(warnings("0 3 * MON 0").unwrap().meant, None);
    }

    #[test]
    fn plain_expressions_are_quiet() {
        for text in [
            "@weekly",
            "0 9 * * 5",
            "0 0 9 * * 1-5",
            "0 3 * * ?",
            "0 0 3 * * ?",
            "0 0 3 ? * *",
            "0 0 3 ? * 0",
            "0 0 3 ? * 1-7",
            "0 0 3 ? * */2",
            "0 0 3 ? * mon#2",
            "*/10 * * * * *",
            "*/7 9-17 * * *",
            "30/60 */24 * */12 *",
            "0 3 */2 * *",
            "0 3 */1 * */1",
            "0 3 1,15 * FRI",
            "0 3 +1-7 * MON",
            "0 3 15W,L JAN-JUL *",
            "0 3 * * 5L",
            "0 3 * * * Europe/Monaco",
        ] {
            assert_eq!(check_cron(text), Ok(()));
            assert_eq!(cron_warning(text), None);
        }
    }
}
