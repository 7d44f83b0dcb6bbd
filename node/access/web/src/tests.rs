//! The login, the guards and the streams, through tunnels to a fake API.

mod fixture;
mod guards;
mod handover;
mod login;
mod streams;
