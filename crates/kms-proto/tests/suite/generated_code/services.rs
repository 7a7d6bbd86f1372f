//! Generates the client and the server trait of each gRPC service. The generated code only names paths and message
//! types; `src/rpc.rs` makes the calls.

use prost_build::{Method, Service, ServiceGenerator};

/// Generates the modules `NAME_client` and `NAME_server`.
pub(crate) struct Services;

impl ServiceGenerator for Services {
    fn generate(&mut self, service: Service, code: &mut String) {
        let (name, module) = (&service.name, heck::AsSnakeCase(&service.name));
        let full_name = format!("{}.{}", service.package, service.proto_name);
        let (mut calls, mut handlers, mut routes) = (String::new(), String::new(), String::new());
        for method in &service.methods {
            let (function, path) = (&method.name, format!("/{full_name}/{}", method.proto_name));
            let Signature { kind, client, server } = Signature::of(method);
            calls += &format!("pub fn {function}{client} {{ self.0.{kind}({path:?}, request) }}\n");
            handlers += &format!("fn {function}{server};\n");
            routes += &format!("{path:?} => call.{kind}(it, |it, request| Box::pin(it.{function}(request))),\n");
        }
        *code += &format!(
            "pub mod {module}_client {{
                use crate::rpc;
                #[derive(Clone, Debug)]
                pub struct {name}Client(rpc::Client);
                impl {name}Client {{
                    pub fn new(channel: tonic::transport::Channel) -> Self {{ Self(rpc::Client::new(channel)) }}
                    pub fn message_bytes_max(self, bytes: usize) -> Self {{ Self(self.0.message_bytes_max(bytes)) }}
                    pub fn with_header(self, name: &'static str, value: tonic::metadata::AsciiMetadataValue) -> Self {{
                        Self(self.0.with_header(name, value))
                    }}
                    {calls}
                }}
            }}
            pub mod {module}_server {{
                use crate::rpc;
                pub const SERVICE_NAME: &str = {full_name:?};
                pub trait {name}: Send + Sync + 'static {{
                    {handlers}
                }}
                pub fn serve(it: std::sync::Arc<impl {name}>) -> rpc::Service {{
                    rpc::Service::new(SERVICE_NAME, move |call| {{
                        let it = std::sync::Arc::clone(&it);
                        match call.path() {{
                            {routes}
                            _ => rpc::unknown_method(),
                        }}
                    }})
                }}
            }}\n"
        );
    }
}

/// The parameters and the result of a method on each side.
struct Signature {
    /// The function of `rpc::Client` and `rpc::Call` that makes the call.
    kind: &'static str,
    client: String,
    server: String,
}

impl Signature {
    fn of(method: &Method) -> Self {
        let (input, output) = (format!("super::{}", method.input_type), format!("super::{}", method.output_type));
        let (sent, received) = if method.client_streaming {
            (format!("IntoStreamingRequest<Message = {input}>"), format!("tonic::Streaming<{input}>"))
        } else {
            (format!("IntoRequest<{input}>"), input)
        };
        let (answered, returned) = if method.server_streaming {
            (format!("rpc::Messages<{output}>"), format!("tonic::Streaming<{output}>"))
        } else {
            (output.clone(), output)
        };
        Self {
            kind: match (method.client_streaming, method.server_streaming) {
                (false, false) => "unary",
                (false, true) => "server_streaming",
                (true, false) => "client_streaming",
                (true, true) => "streaming",
            },
            client: format!("(&mut self, request: impl tonic::{sent}) -> rpc::Reply<'_, {returned}>"),
            // Without `async_trait`: its lifetime bounds keep rustc from caching which types are `Send`.
            server: format!(
                "(&self, request: tonic::Request<{received}>) \
                 -> impl Future<Output = tonic::Result<tonic::Response<{answered}>>> + Send"
            ),
        }
    }
}
