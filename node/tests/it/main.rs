//! The integration tests: one binary, because every further one is linked with all it depends on.

mod build;
mod calendar;
mod cases;
mod cli;
mod codegen;
mod config;
mod data_tables;
mod doors;
mod editors;
mod files;
mod fmt;
mod given;
mod import;
mod packaged;
mod plan;
mod pre_commit;
mod readers;
mod servers;
mod sheets;
mod sim;
mod stdout;
