use super::*;
use crate::testing::test_time;

fn axis() -> TimeAxis<'static> {
    TimeAxis {
        readings: &[],
        history: Box::leak(Box::default()),
        cursor: None,
        end: test_time(),
        cell: Duration::from_secs(4),
        columns: 5,
        margins: [0, 0],
    }
}

fn period(from: u64, to: u64, value: f64) -> Period {
    Period::new(test_time() - Duration::from_secs(from), test_time() - Duration::from_secs(to), value)
}

#[test]
fn half_cell_has_its_highest_value_and_a_value_ends_after_its_time() {
    let periods = [(19, 3.0), (11, 9.0), (11, 4.0), (2, 1.0)].map(|(ago, value)| period(ago, ago, value));
    let values = axis().highest(periods.iter(), Duration::from_secs(4));
    let [a, b, c, d] = [3.0, 9.0, 4.0, 1.0].map(Some);
    assert_eq!(values, [a, a, None, None, b, c, None, None, None, d]);
}

#[test]
fn rate_fills_its_whole_period() {
    let values = axis().highest([period(19, 13, 10.0), period(13, 11, 0.0)].iter(), Duration::ZERO);
    let ten = Some(10.0);
    assert_eq!(values[..5], [None, ten, ten, ten, Some(0.0)]);
    assert!(values[5..].iter().all(Option::is_none));
}
