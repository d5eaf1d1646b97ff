//! Each rule of the consumer protocol, in virtual time and with a log in memory.
