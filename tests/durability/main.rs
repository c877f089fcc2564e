//! Messages and their state survive crashes, killed consumers, restarts, dump and restore, and an administrator's
//! commands.

mod administration;
mod background;
mod crash;
mod damaged_pages;
mod documented_consumers;
mod documented_uninstall;
mod dump;
mod durable_calls;
mod early_release;
mod exactly_once;
mod full_disk;
mod lifecycle;
mod other_libraries;
mod replay;
mod restore;
mod schedules;
mod standby;
mod subscriber;
mod timers;
mod vanished_clients;
