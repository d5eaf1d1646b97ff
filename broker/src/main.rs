//! The `broker` binary: parses flags and calls the library.

#[global_allocator]
static ALLOCATOR: broker::allocator::Allocator = broker::allocator::Allocator;

fn main() -> std::process::ExitCode {
    broker::allocator::allow_requested_huge_pages();
    broker::cli::main()
}
