//! Tests that start agents or other servers. Each takes `cairn_harness::deadline::lock` first.

mod agent;
mod api;
mod changes;
mod console;
mod dev;
mod doctor;
mod evaluate;
mod games;
mod guards;
mod host;
mod init;
mod key_access;
mod keys;
mod kill;
mod launch;
mod malformed;
mod openapi;
mod otlp;
mod overrides;
mod package;
mod plan;
mod released;
mod remote;
mod service;
mod socket;
mod tutorial;
