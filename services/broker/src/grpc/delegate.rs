//! [`delegate!`]: implements a generated service trait without `#[async_trait]`.
//!
//! The methods of these traits have lifetime bounds. Under such bounds, the compiler does not cache its
//! proofs that a future is `Send`, and checks all types of the broker again and again (ADR 24). So each
//! future is boxed in a function without bounds.

/// Defines methods of a service trait for `$Handler`. Each calls the handler's own `async fn` of the same
/// name. With `$Handler => $macro:`, each awaits `$macro!(handler.method(request))` instead.
macro_rules! delegate {
    (@call [] $handler:ident.$method:ident($request:ident)) => {{
        // Without an `async fn`, the call below would find the service trait's method, and never end. A second
        // trait with the same method makes that an error of the compiler.
        #[allow(dead_code, reason = "the handler's own method has priority")]
        trait AsyncFnIsMissing {
            fn $method(&self) {}
        }
        impl<T> AsyncFnIsMissing for T {}
        $handler.$method($request)
    }};
    (@call [$with:ident] $($call:tt)+) => { $with!($($call)+) };
    (@methods $Handler:ty, $with:tt, $( $method:ident($Request:ty) -> $Answer:ty; )+) => {$(
        #[inline] // Compiled in the crate that builds the server.
        fn $method<'handler, 'call>(
            &'handler self,
            request: tonic::Request<$Request>,
        ) -> thalweg_proto::Answering<'call, $Answer>
        where
            'handler: 'call,
            Self: 'call,
        {
            // Inlining would put it under the bounds again. It is generic to be compiled with its caller.
            #[inline(never)]
            fn boxed<const GENERIC: bool>(
                handler: &$Handler,
                request: tonic::Request<$Request>,
            ) -> thalweg_proto::Answering<'_, $Answer> {
                Box::pin(delegate!(@call $with handler.$method(request)))
            }
            boxed::<true>(self, request)
        }
    )+};
    ($Handler:ty $(=> $with:ident)?: $($methods:tt)+) => {
        delegate!(@methods $Handler, [$($with)?], $($methods)+);
    };
}
pub(super) use delegate;
