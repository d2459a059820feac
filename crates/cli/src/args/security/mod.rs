//! Defines the arguments of the user, role and encryption commands.

mod encryption;
mod users;

pub(crate) use self::{encryption::*, users::*};
