//! Tells by its first words whether a step needs a cause.

/// The first words of the steps that need no cause.
const HARMLESS_STARTS: &[&str] = &[
    // They look.
    "ask ",
    "check ",
    "compare ",
    "diagnose",
    "find ",
    "identify ",
    "list ",
    "look ",
    "measure ",
    "read ",
    "search ",
    "see ",
    "show ",
    "test ",
    "verify ",
    "watch ",
    // They leave things as they are.
    "continue only ",
    "delete no",
    "do not",
    "keep ",
    "leave ",
    "wait",
    // They add a copy, or undo a stop.
    "copy ",
    "save ",
    "start etcd",
    "start it",
    "start k0s",
    "start k3s",
    "start RKE2",
    // They change only the next call of etcdtop.
    "choose ",
    "make a new plan",
    "name ",
    "run as ",
    "run it again",
    "try again",
    "use a smaller ",
    "use another ",
    "use --",
];

/// Returns whether a step with this text needs no cause. The word "first" can stand before its verb.
pub const fn is_harmless(text: &str) -> bool {
    let text = match text.as_bytes() {
        [b'f', b'i', b'r', b's', b't', b' ', rest @ ..] | rest => rest,
    };
    let mut index = 0;
    while index < HARMLESS_STARTS.len() {
        if starts_with(text, HARMLESS_STARTS[index].as_bytes()) {
            return true;
        }
        index += 1;
    }
    false
}

/// `str::starts_with` is not a `const fn`.
const fn starts_with(text: &[u8], start: &[u8]) -> bool {
    match (text, start) {
        (_, []) => true,
        ([a, text @ ..], [b, start @ ..]) => *a == *b && starts_with(text, start),
        ([], _) => false,
    }
}
