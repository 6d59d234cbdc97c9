//! Files that earlier versions have written.

mod included;
mod stored_formats;
