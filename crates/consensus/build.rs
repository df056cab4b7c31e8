//! Compiles the messages between the nodes to Rust in `OUT_DIR`. protox parses them, so the build
//! does not need protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=../../proto");
    let descriptors = protox::compile(["../../proto/peers.proto"], ["../../proto"])?;
    Ok(prost_build::Config::new()
        .bytes(["."])
        .compile_fds(descriptors)?)
}
