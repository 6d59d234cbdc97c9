//! The page of one client: its program, its service and its connections.

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::surface::{Surface, title};
use crate::dashboard::ui::text::lines::{StyledLine, fields, is_empty, muted, spans};
use crate::dashboard::ui::text::names::by_label;
use crate::dashboard::ui::text::values::value;
use crate::model::Bytes;
use crate::model::host::clients::{ClientLoad, ClientName, ClientProcess};
use crate::model::units::thousands;

type Field = (&'static str, StyledLine);

/// A client that has disconnected keeps the program and the service of `opened`.
pub fn draw(state: &State, area: Rect, surface: &mut Surface, opened: &ClientLoad) {
    let evidence = state.shown.evidence();
    let mut clients = evidence.members.iter().flat_map(|m| evidence.known_clients(m));
    let current = clients.find(|client| client.name == opened.name && client.member == opened.member);
    let mut values = match &opened.details.process {
        Some(process) => process_fields(&opened.name, process),
        None => vec![("program", muted(why_no_program(&opened.name)))],
    };
    values.push(("member", by_label(state, &opened.member)));
    match current {
        Some(client) => values.extend(connection_fields(client)),
        None => values.push(("connections", "none: it has disconnected".into())),
    }
    values.retain(|(_, text)| !is_empty(text));
    let inner = surface.pane(area, title("Client", opened.name.to_string()), "");
    surface.page(inner, fields(values, inner.width), state.scroll);
}

fn why_no_program(name: &ClientName) -> String {
    match name {
        ClientName::Process { .. } => "unknown: it has disconnected".into(),
        ClientName::Address(address) => {
            format!("unknown: on {address}, ss -tnp shows the program of each port")
        }
        ClientName::ClosedConnections => "unknown: these connections were too short to be seen".into(),
        ClientName::Etcdtop => "this etcdtop".into(),
    }
}

fn process_fields(name: &ClientName, process: &ClientProcess) -> Vec<Field> {
    let mut parent = process.parent_script.as_ref();
    if let ClientName::Process { parent: Some(program), .. } = name {
        parent.get_or_insert(program);
    }
    let group = process
        .group
        .as_ref()
        .map_or(muted("no service, pod or container"), |group| group.to_string().into());
    vec![
        ("program", value(process.program.as_ref())),
        ("script", spans![process.script.as_ref().map(ToString::to_string)]),
        ("started by", spans![parent.map(ToString::to_string)]),
        ("runs in", group),
    ]
}

fn connection_fields(client: &ClientLoad) -> Vec<Field> {
    let rate = |bytes: Option<Bytes>| value(bytes.map(|bytes| format!("{bytes}/s")));
    let mut values = vec![
        ("writes", rate(client.writes)),
        ("reads", rate(client.reads)),
        ("connections", thousands(client.connections).into()),
    ];
    for (address, bytes) in &client.details.sockets {
        values.push(("", spans![format!("from {address}"), muted(format!("  {bytes} so far"))]));
    }
    let unlisted = client.connections.saturating_sub(client.details.sockets.len() as u64);
    if unlisted > 0 {
        values.push(("", muted(format!("and {} more", thousands(unlisted)))));
    }
    values
}
