//! Stored recordings, journals and metadata files.

mod included;
mod stored_formats;
