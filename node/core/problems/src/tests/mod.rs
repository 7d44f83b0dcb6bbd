mod cluster;
mod containers;
mod notifications;
