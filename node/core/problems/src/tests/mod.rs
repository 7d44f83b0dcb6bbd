mod cluster;
mod containers;
mod copies;
mod notifications;
