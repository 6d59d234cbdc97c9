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
    let (mut burst, mut now, mut effects) = (KeyBurst::default(), Instant::now(), Vec::new());
    let mut handle = |state: &mut State, batch: InputBatch| {
        state.is_paste = batch.is_paste;
        effects.extend(batch.messages.into_iter().flat_map(|message| update(state, message)));
    };
    for part in keys.chunks(part) {
        let batch = burst.push(state, part.iter().copied().map(Message::Key).collect(), now);
        handle(state, batch);
        now += gap;
        if burst.ends_at().is_some_and(|at| at <= now) {
            let batch = burst.finish(state);
            handle(state, batch);
        }
    }
    let batch = burst.finish(state);
    handle(state, batch);
    effects
}

fn at_once(state: &mut State, text: &str) -> Vec<Effect> {
    send(state, &keys(text), usize::MAX, Duration::ZERO)
}

fn type_slowly(state: &mut State, text: &str) -> Vec<Effect> {
    send(state, &keys(text), 1, Duration::from_millis(25))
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
    // The last two are a serial console, and a link that stalls in the middle of the text.
    for (text, (part, gap_ms)) in iproduct!(texts, [(usize::MAX, 0), (1, 2), (14, 200)]) {
        let mut s = state_with(healthy(3));
        s.shown.operations.operation = Some(running_defrag());
        let effects = send(&mut s, &keys(text), part, Duration::from_millis(gap_ms));
        assert!(effects.is_empty() && s.filter().is_empty(), "{text:?}, {part}");
        // If characters arrive one at a time, the first one can still change what the screen shows.
        assert_eq!(s.overlay.is_some(), (text, part) == ("exit", 1), "{text:?}, {part}");
        assert!(
            s.toasts.current.unwrap().text.starts_with("this looks like pasted text"),
            "{text:?}, {part}"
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
    for text in ["prod\t\r", "prod\r\r\r", "prod\r\rq"] {
        let mut s = state_with(healthy(3));
        s.session.name = "prod".into();
        type_slowly(&mut s, "D");
        assert_eq!(at_once(&mut s, text), [], "{text:?}");
        assert!(
            matches!(&s.overlay, Some(Overlay::Plan(dialog)) if dialog.typed.value().starts_with("prod"))
        );
    }
}

#[test]
fn fast_typing_works() {
    let mut s = state_with(healthy(3));
    s.session.name = "prod".into();
    assert!(matches!(type_slowly(&mut s, "3jjDprod\t\r")[..], [Effect::Start(..)]));
    assert_eq!(type_slowly(&mut s, "1x"), [Effect::StopOperation]);
}

#[test]
fn keys_that_a_slow_link_delivers_together_work() {
    for (text, screen, member) in [
        ("↓↓↓↓↓↓↓↓↓↓↓↓", Screen::Overview, "m3"),
        ("jjjjjjjjjjjj", Screen::Overview, "m3"),
        ("3j", Screen::Storage, "m2"),
        ("j↓\r", Screen::Member, "m3"),
        (":storage\r", Screen::Storage, "m1"),
        ("3/m2\r", Screen::Storage, "m2"),
    ] {
        let mut s = state_with(healthy(3));
        at_once(&mut s, text);
        assert_eq!(
            (s.screen, s.members().selected().unwrap().label().as_str()),
            (screen, member),
            "{text:?}"
        );
    }
    for (opener, text) in [("D", "\x1b3j"), ("/", "m\r3j")] {
        let mut s = state_with(healthy(3));
        at_once(&mut s, opener);
        at_once(&mut s, text);
        assert_eq!((s.screen, s.members().selected().unwrap().label().as_str()), (Screen::Storage, "m2"));
    }
    let mut s = state_with(healthy(3));
    at_once(&mut s, "jd");
    at_once(&mut s, "m2");
    assert!(matches!(at_once(&mut s, "\t\r")[..], [Effect::Start(..)]));
    assert_eq!(at_once(&mut state_with(healthy(3)), "\x1bq"), [Effect::Quit]);
}

#[test]
fn navigation_does_not_wait_for_the_next_key() {
    let s = state_with(healthy(3));
    for (text, is_immediate) in [("4", true), ("↓", true), ("\x1b", true), ("q", false), ("w", false)] {
        let messages = keys(text).into_iter().map(Message::Key).collect();
        let batch = KeyBurst::default().push(&s, messages, Instant::now());
        assert_eq!(batch.messages.len(), usize::from(is_immediate), "{text:?}");
    }
}

#[test]
fn escape_and_the_next_key_are_two_keys_unless_alt_is_bound() {
    let alt_3 = [Key::parse("alt-3").unwrap()];
    let mut s = state_with(healthy(3));
    type_slowly(&mut s, "D");
    send(&mut s, &alt_3, 1, Duration::ZERO);
    assert_eq!((s.overlay.is_some(), s.screen), (false, Screen::Storage));

    s.keymap = Keymap::with([("raft", &["alt-3".to_owned()][..], 1)]).unwrap().into();
    send(&mut s, &alt_3, 1, Duration::ZERO);
    assert_eq!(s.screen, Screen::Raft);
}
