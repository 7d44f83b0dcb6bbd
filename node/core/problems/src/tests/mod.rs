mod advice;
mod cluster;
mod containers;
mod copies;
mod ingress;
mod notifications;
mod status;
