//! Stored rows: their formats, their times and their encryption.

mod clock;
mod clock_steps;
mod damage;
mod delivery_hints;
mod encryption;
mod encryption_keys;
mod invalid_keys;
mod key_rotation;
mod lasting_encryption;
mod stored_data;
mod table_changes;
mod table_shape;
