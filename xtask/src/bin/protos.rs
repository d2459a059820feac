//! Generates Rust code from the .proto files, without requiring protoc. Invoked by
//! `cargo xtask protos`.

use heck::{ToSnakeCase, ToUpperCamelCase};
use protox::prost_reflect::prost_types::{FileDescriptorSet, MethodDescriptorProto};
use std::error::Error;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    let home = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/pure-models/proto");
    let source = home.join("proto");
    let generated = home.join("generated");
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
    fs::write(generated.join("client.rs"), stubs(&files)?)?;
    Ok(())
}

/// Returns all .proto files, sorted so that the output does not depend on directory order.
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

/// Generates JSON serialization for the etcd messages.
///
/// etcd writes the field names from the .proto files and also accepts their camelCase forms. The
/// generator does the opposite, so we swap the two names of each field first.
fn json(files: FileDescriptorSet, folder: PathBuf) -> std::io::Result<()> {
    let mut builder = pbjson_build::Builder::new();
    for mut file in files.file {
        for field in file.message_type.iter_mut().flat_map(|message| &mut message.field) {
            // These fields have an explicit JSON name in our .proto files that already matches
            // etcd.
            if !field.json_name().ends_with("URLs") {
                std::mem::swap(&mut field.name, &mut field.json_name);
            }
        }
        builder.register_file_descriptor(file);
    }
    let packages = [".etcdserverpb", ".mvccpb", ".authpb", ".v3lockpb", ".v3electionpb"];
    builder.out_dir(folder).ignore_unknown_fields().build(&packages)
}

/// Generates a `stub!` invocation for each service. See `crates/pure-models/proto/src/client.rs`.
fn stubs(files: &FileDescriptorSet) -> Result<String, std::fmt::Error> {
    let mut stubs = String::new();
    for file in &files.file {
        for service in &file.service {
            writeln!(stubs, "stub!({}Client {{", service.name().to_upper_camel_case())?;
            for method in &service.method {
                let name = method.name().to_snake_case();
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let [request, response] =
                    [method.input_type(), method.output_type()].map(rust_type);
                writeln!(stubs, "    {} {name}({path:?}, {request}) -> {response};", kind(method))?;
            }
            writeln!(stubs, "}});")?;
        }
    }
    Ok(stubs)
}

/// Returns the Rust path, within the `proto` crate, of a message such as
/// `.etcdserverpb.HashKVRequest`.
fn rust_type(message: &str) -> String {
    let (package, name) = message.rsplit_once('.').unwrap_or_default();
    let module =
        if package == ".grpc.health.v1" { "health" } else { package.trim_start_matches('.') };
    format!("crate::{module}::{}", name.to_upper_camel_case())
}

fn kind(method: &MethodDescriptorProto) -> &'static str {
    match (method.client_streaming(), method.server_streaming()) {
        (false, false) => "unary",
        (true, false) => "client_stream",
        (false, true) => "server_stream",
        (true, true) => "bidi_stream",
    }
}

/// Generates a list of all RPCs, as tuples of service, method and streaming kind.
fn calls(files: &FileDescriptorSet) -> Result<String, std::fmt::Error> {
    let services =
        files.file.iter().flat_map(|file| file.service.iter().map(move |service| (file, service)));
    let mut calls = String::from("&[\n");
    for (file, service) in services {
        for method in &service.method {
            let kind = kind(method);
            let service = format!("{}.{}", file.package(), service.name());
            writeln!(calls, "    ({service:?}, {:?}, {kind:?}),", method.name())?;
        }
    }
    Ok(calls + "]\n")
}
