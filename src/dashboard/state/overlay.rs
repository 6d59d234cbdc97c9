//! The windows over a screen.

pub(crate) mod confirmation;
pub(crate) mod lab_menu;
pub(crate) mod member_menu;
pub(crate) mod plan;
pub(crate) mod prune;

use tui_input::Input;

use lab_menu::LabMenu;
use member_menu::MemberMenu;
use plan::PlanDialog;
use prune::PruneDialog;

#[derive(Clone, Debug)]
pub enum Overlay {
    Help {
        scroll: u16,
    },
    Palette {
        input: Input,
        chosen: usize,
    },
    Plan(Box<PlanDialog>),
    Prune(Box<PruneDialog>),
    ConfirmQuit,
    MemberMenu(MemberMenu),
    LabMenu(LabMenu),
    Coach {
        scroll: u16,
    },
    /// The meaning of the values on the open screen.
    Glossary {
        scroll: u16,
    },
    /// The findings with their steps (`e`), or the plan of the dialog below it (`f1`).
    Explain {
        scroll: u16,
        /// Window that opens again when the explanation closes.
        under: Option<Box<Overlay>>,
    },
}

impl Overlay {
    /// Returns whether it is a text without fields.
    pub(super) const fn is_page(&self) -> bool {
        matches!(self, Self::Help { .. } | Self::Explain { .. } | Self::Coach { .. } | Self::Glossary { .. })
    }

    /// Returns the scroll position, or `None` if this window does not scroll.
    pub(super) const fn scroll_mut(&mut self) -> Option<&mut u16> {
        match self {
            Self::Help { scroll }
            | Self::Explain { scroll, .. }
            | Self::Coach { scroll }
            | Self::Glossary { scroll } => Some(scroll),
            Self::Prune(prune) => Some(&mut prune.scroll),
            Self::Plan(_)
            | Self::Palette { .. }
            | Self::ConfirmQuit
            | Self::MemberMenu(_)
            | Self::LabMenu(_) => None,
        }
    }
}
