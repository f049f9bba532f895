"""gRPC over HTTP/2, in a form that survives `fork()`. This package knows nothing about flows or steps."""
