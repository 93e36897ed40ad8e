//! Generates the client from the contract. Needs `protoc`.
fn main() -> std::io::Result<()> {
    tonic_prost_build::configure()
        .build_server(false)
        .extern_path(".google.rpc", "::tonic_types")
        .compile_protos(&["../../../proto/tuplet/v1/work.proto"], &["../../../proto"])
}
