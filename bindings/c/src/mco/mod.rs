//! The functions behind `mco.h`.
