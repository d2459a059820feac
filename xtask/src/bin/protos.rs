//! Generates the Rust code of the .proto files, without protoc. `cargo xtask protos` runs it.

use protox::prost_reflect::prost_types::FileDescriptorSet;
use std::error::Error;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use tonic_prost_build::Builder;

fn main() -> Result<(), Box<dyn Error>> {
    let home = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/proto");
    let (source, generated) = (home.join("proto"), home.join("generated"));
    fs::remove_dir_all(&generated)?;
    let files = protox::compile(protos(&source)?, [&source])?;
    let folder = |name: &str| {
        let folder = generated.join(name);
        fs::create_dir_all(&folder).map(|()| folder)
    };
    prost_build::Config::new()
        .bytes(["."])
        .btree_map(["."])
        .out_dir(folder("messages")?)
        .compile_fds(files.clone())?;
    json(files.clone(), folder("json")?)?;
    fs::write(generated.join("calls.rs"), calls(&files)?)?;
    stubs().build_client(false).out_dir(folder("server")?).compile_fds(files.clone())?;
    stubs().build_server(false).out_dir(folder("client")?).compile_fds(files)?;
    Ok(())
}

/// Every .proto file, in an order that does not depend on the file system.
fn protos(source: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for folder in fs::read_dir(source)? {
        for file in fs::read_dir(folder?.path())? {
            files.push(file?.path());
        }
    }
    files.sort();
    Ok(files)
}

/// The JSON form of etcd's messages. etcd writes the names of the .proto files and also reads their camel case. The
/// generator writes the camel case and also reads the names, so the two change places.
fn json(files: FileDescriptorSet, folder: PathBuf) -> std::io::Result<()> {
    let mut builder = pbjson_build::Builder::new();
    for mut file in files.file {
        for field in file.message_type.iter_mut().flat_map(|message| &mut message.field) {
            // Where our .proto files give a JSON name, it is etcd's name.
            if !field.json_name().ends_with("URLs") {
                std::mem::swap(&mut field.name, &mut field.json_name);
            }
        }
        builder.register_file_descriptor(file);
    }
    let packages = [".etcdserverpb", ".mvccpb", ".authpb", ".v3lockpb", ".v3electionpb"];
    builder.out_dir(folder).ignore_unknown_fields().build(&packages)
}

/// Stubs that take their messages from the root of `proto`.
fn stubs() -> Builder {
    tonic_prost_build::configure()
        .build_transport(false)
        .extern_path(".etcdserverpb", "crate::etcdserverpb")
        .extern_path(".mvccpb", "crate::mvccpb")
        .extern_path(".authpb", "crate::authpb")
        .extern_path(".v3lockpb", "crate::v3lockpb")
        .extern_path(".v3electionpb", "crate::v3electionpb")
        .extern_path(".grpc.health.v1", "crate::health")
        .extern_path(".trimaranpb", "crate::trimaranpb")
}

/// A list of all calls: service, method and kind.
fn calls(files: &FileDescriptorSet) -> Result<String, std::fmt::Error> {
    let services =
        files.file.iter().flat_map(|file| file.service.iter().map(move |service| (file, service)));
    let mut calls = String::from("&[\n");
    for (file, service) in services {
        for method in &service.method {
            let kind = match (method.client_streaming(), method.server_streaming()) {
                (false, false) => "unary",
                (true, false) => "client_stream",
                (false, true) => "server_stream",
                (true, true) => "bidi_stream",
            };
            let service = format!("{}.{}", file.package(), service.name());
            writeln!(calls, "    ({service:?}, {:?}, {kind:?}),", method.name())?;
        }
    }
    Ok(calls + "]\n")
}
