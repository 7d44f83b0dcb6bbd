//! Generates the servers from `proto/runtime.proto`, without `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto/runtime.proto");
    tonic_prost_build::configure()
        .build_client(false)
        .btree_map(".")
        .extern_path(".runtime.v1.ListPodSandboxResponse", "crate::EncodedList")
        .extern_path(".runtime.v1.ListContainersResponse", "crate::EncodedList")
        .compile_fds(protox::compile(["runtime.proto"], ["proto"])?)?;
    Ok(())
}
