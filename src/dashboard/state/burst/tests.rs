use itertools::iproduct;

use super::*;
use crate::dashboard::state::update::tests::state_with;
use crate::dashboard::state::{Effect, Keymap, Screen, update};
use crate::testing::{healthy, running_defrag};

/// The keys that a terminal reports for a text.
fn keys(text: &str) -> Vec<Key> {
    let key = |c| match c {
        '\r' => Key::plain(KeyCode::Enter),
        '\n' => Key::parse("ctrl-j").unwrap(),
        '\t' => Key::plain(KeyCode::Tab),
        '\x1b' => Key::plain(KeyCode::Esc),
        '↓' => Key::plain(KeyCode::Down),
        c => Key::plain(KeyCode::Char(c)),
    };
    text.chars().map(key).collect()
}

/// Delivers `part` keys at a time, with `gap` between the parts, as the event loop does. Returns all effects.
fn send(state: &mut State, keys: &[Key], part: usize, gap: Duration) -> Vec<Effect> {
    let (mut burst, mut now, mut effects) = (KeyBurst::new(None), Instant::now(), Vec::new());
    let mut handle = |burst: &mut KeyBurst, state: &mut State, now| {
        while let Some(message) = burst.pop(state, now) {
            effects.extend(update(state, message));
        }
    };
    for part in keys.chunks(part) {
        burst.push(state, part.iter().copied().map(Message::Key).collect(), now);
        handle(&mut burst, state, now);
        now += gap;
        handle(&mut burst, state, now);
    }
    handle(&mut burst, state, now + PASTE_GAP);
    assert!(burst.queue.is_empty() && burst.ends_at().is_none());
    effects
}

fn at_once(state: &mut State, text: &str) -> Vec<Effect> {
    send(state, &keys(text), usize::MAX, Duration::ZERO)
}

fn type_slowly(state: &mut State, text: &str) -> Vec<Effect> {
    send(state, &keys(text), 1, Duration::from_millis(60))
}

#[test]
fn pasted_text_neither_quits_nor_stops_nor_opens_a_plan() {
    let runbook = "# check the quota\retcdctl del --prefix /\rq\r";
    let texts = [
        runbook,
        "nginx",
        "q\n",
        "x\r",
        "jq",
        "hex",
        "exit",
        "H\t\r",
        "/var/lib/etcd",
        ":q\nrm x\n",
        ":q\r",
        ":stop\r",
    ];
    // The last three are serial consoles, and a link that stalls in the middle of the text.
    for (text, (part, gap_ms), is_running) in
        iproduct!(texts, [(usize::MAX, 0), (1, 2), (1, 30), (14, 200)], [false, true])
    {
        let mut s = state_with(healthy(3));
        s.shown.operations.operation = is_running.then(running_defrag);
        let effects = send(&mut s, &keys(text), part, Duration::from_millis(gap_ms));
        assert!(effects.is_empty() && s.filter().is_empty(), "{text:?}, {part}: {effects:?}");
        // If characters arrive one at a time, the first one can still change what the screen shows.
        assert!(
            matches!(s.overlay, None | Some(Overlay::Explain { .. } | Overlay::Palette { .. })),
            "{text:?}, {part}"
        );
        let is_refused = s.toasts.current.is_some_and(|toast| toast.is_error());
        assert!(is_refused || s.overlay.is_some(), "{text:?}, {part}");
    }
}

/// At these speeds, the keys of a paste cannot be told from typed ones.
#[test]
fn very_slow_paste_neither_quits_nor_starts_a_plan() {
    let texts = [
        "jq .header\r",
        "kubectl get pods | jq .\rls\r",
        "sudo -i\r",
        "df -h\r",
        "helm list -q -A\r",
        "jq\rrm x\r",
    ];
    for (text, gap_ms) in iproduct!(texts, [30, 50, 100, 200]) {
        let effects = send(&mut state_with(healthy(3)), &keys(text), 1, Duration::from_millis(gap_ms));
        assert!(
            !effects.iter().any(|e| matches!(e, Effect::Quit | Effect::Start(..))),
            "{text:?}, {gap_ms} ms"
        );
    }
}

#[test]
fn pasted_lines_stay_in_the_open_text_field() {
    let mut s = state_with(healthy(3));
    type_slowly(&mut s, "/");
    assert_eq!(at_once(&mut s, "m2\rq\r"), []);
    assert_eq!((s.filter(), s.lists.is_editing), ("m2q", true));
}

#[test]
fn pasted_name_does_not_confirm_a_plan() {
    for (text, (part, gap_ms)) in iproduct!(["prod\r", "prod\r\r\r", "prod\r\rq"], [(usize::MAX, 0), (1, 30)])
    {
        let mut s = state_with(healthy(3));
        s.session.name = "prod".into();
        type_slowly(&mut s, "D");
        assert_eq!(send(&mut s, &keys(text), part, Duration::from_millis(gap_ms)), [], "{text:?}");
        assert!(
            matches!(&s.overlay, Some(Overlay::Plan(dialog)) if dialog.confirmation.typed.value().starts_with("prod"))
        );
    }
}

#[test]
fn pasted_y_does_not_confirm_a_plan() {
    for (part, gap_ms) in [(usize::MAX, 0), (1, 30)] {
        let mut s = state_with(healthy(3));
        type_slowly(&mut s, "s");
        assert_eq!(send(&mut s, &keys("y\r"), part, Duration::from_millis(gap_ms)), []);
        assert!(matches!(s.overlay, Some(Overlay::Plan(_))));
    }
}

#[test]
fn short_paste_and_a_typed_enter_start_nothing_and_change_no_option() {
    for text in ["ls", "10s", "30d"] {
        let mut s = state_with(healthy(3));
        at_once(&mut s, text);
        assert_eq!(at_once(&mut s, "\r"), [], "{text}");
    }
    let mut s = state_with(healthy(3));
    at_once(&mut s, "c");
    at_once(&mut s, "foo\t5");
    assert!(matches!(&s.overlay, Some(Overlay::Plan(dialog)) if dialog.keep() == Some(1_000)));
}

#[test]
fn fast_typing_works() {
    let mut s = state_with(healthy(3));
    s.session.name = "prod".into();
    assert!(matches!(type_slowly(&mut s, "3jjDprod\r")[..], [Effect::Start(..)]));
    assert_eq!(type_slowly(&mut s, "1x"), [Effect::StopOperation]);
    assert_eq!(type_slowly(&mut state_with(healthy(3)), "jjq"), [Effect::Quit]);
}

#[test]
fn keys_that_a_slow_link_delivers_together_work() {
    for (text, screen, member) in [
        ("↓↓↓↓↓↓↓↓↓↓↓↓", Screen::Overview, "m3"),
        ("jjjjjjjjjjjj", Screen::Overview, "m3"),
        ("31j", Screen::Overview, "m2"),
        ("jjk43", Screen::Load, "m2"),
        ("jkjkjkjkjkjkjkjkj2345674321l", Screen::Members, "m2"),
        ("?q3z1j", Screen::Overview, "m2"),
        ("jbj3", Screen::Load, "m3"),
        ("/m\rj", Screen::Overview, "m2"),
        ("jdnode-2", Screen::Overview, "m2"),
        ("jkjkjkjkwjkjkjkj3", Screen::Load, "m2"),
        ("jw3", Screen::Load, "m2"),
        ("D\x1b↓↓3", Screen::Load, "m3"),
        ("j↓\r", Screen::Members, "m3"),
        (":load\r", Screen::Load, "m1"),
        ("/m2\r3", Screen::Load, "m2"),
    ] {
        let mut s = state_with(healthy(3));
        at_once(&mut s, text);
        assert_eq!(
            (s.screen, s.members().selected().unwrap().label().as_str()),
            (screen, member),
            "{text:?}"
        );
    }
    for (opener, text) in [("D", "\x1bj3"), ("/", "m\rj3")] {
        let mut s = state_with(healthy(3));
        at_once(&mut s, opener);
        at_once(&mut s, text);
        assert_eq!((s.screen, s.members().selected().unwrap().label().as_str()), (Screen::Load, "m2"));
    }
    let mut s = state_with(healthy(3));
    at_once(&mut s, "jd");
    at_once(&mut s, "m2");
    assert!(matches!(at_once(&mut s, "\r")[..], [Effect::Start(..)]));
    assert_eq!(at_once(&mut state_with(healthy(3)), "\x1bq"), [Effect::Quit]);
}

#[test]
fn navigation_does_not_wait_for_the_next_key() {
    for (text, count) in [("4", 1), ("↓", 1), ("\x1b", 1), ("jjk\r", 4), ("jq", 1), ("w", 0)] {
        let (mut s, mut burst, now) = (state_with(healthy(3)), KeyBurst::new(None), Instant::now());
        burst.push(&s, keys(text).into_iter().map(Message::Key).collect(), now);
        assert_eq!(std::iter::from_fn(|| burst.pop(&mut s, now)).count(), count, "{text:?}");
    }
}

#[test]
fn escape_and_the_next_key_are_two_keys_unless_alt_is_bound() {
    let alt_3 = [Key::parse("alt-3").unwrap()];
    let mut s = state_with(healthy(3));
    type_slowly(&mut s, "D");
    send(&mut s, &alt_3, 1, Duration::ZERO);
    assert_eq!((s.overlay.is_some(), s.screen), (false, Screen::Load));

    s.keymap = Keymap::with([("log", &["alt-3".to_owned()][..], 1)]).unwrap().into();
    send(&mut s, &alt_3, 1, Duration::ZERO);
    assert_eq!(s.screen, Screen::Log);
}

#[test]
fn all_keys_count_as_typed_without_a_key_gap() {
    let (mut state, now) = (state_with(healthy(3)), Instant::now());
    let mut burst = KeyBurst::new(Some(Duration::ZERO));
    let typed = keys("Dlab\rq");
    burst.push(&state, typed.iter().copied().map(Message::Key).collect(), now);
    for key in typed {
        assert_eq!(text_key(&burst.pop(&mut state, now).unwrap()), Some(key));
        assert!(!state.is_paste);
    }
}
