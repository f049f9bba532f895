"""Facts about crates that their manifests and licence files do not state.

A crate needs an entry if its package has no licence text, declares no licence, or contains foreign source code. An
empty entry records that the foreign code is not compiled, or is under the crate's own licence.
"""

from dataclasses import dataclass

from component import REPOSITORY


@dataclass(frozen=True)
class Text:
    """A licence text. A relative path starts in the directory of `crate`, by default the crate under review."""

    path: str
    crate: str | None = None
    pattern: str | None = None
    """Selects a part of the file."""


@dataclass(frozen=True)
class Bundled:
    """Code or data from another project that a crate puts into the binary."""

    name: str
    license: str
    texts: tuple[Text, ...]
    version: Text | None = None
    """The first group of the pattern is the version."""


@dataclass(frozen=True)
class Review:
    license: str | None = None
    texts: tuple[Text, ...] = ()
    """Replaces the search for licence files."""
    bundled: tuple[Bundled, ...] = ()


# Anneal's copy is the unmodified licence, without a copyright holder.
APACHE = Text(str(REPOSITORY / "LICENSE"))
# For crates that offer Apache-2.0, whose text is the same for every project.
USES_APACHE = Review(texts=(APACHE,))
COPYRIGHT_LINES = r"(?m)(?:^// Copyright .*\n)+"
XXHASH_HEADER = r"(?s)Copyright \(C\) [^\n]*Yann Collet.*?SUCH DAMAGE\."

PROTOBUF = Bundled(
    "Protocol Buffers well-known types", "BSD-3-Clause", (Text(str(REPOSITORY / "packaging/notices/protobuf.txt")),)
)
UNICODE = Bundled("Unicode Character Database", "Unicode-3.0", (Text("LICENSE-UNICODE", crate="unicode-ident"),))


def grpc_protocol(name: str, *paths: str) -> Review:
    copyrights = (Text(f"proto/{path}", pattern=COPYRIGHT_LINES) for path in paths)
    return Review(bundled=(Bundled(name, "Apache-2.0", (*copyrights, APACHE)),))


REVIEWS: dict[str, Review] = {
    "blake3": Review(),
    # Neither the package nor its repository has a licence file. Its sources refer to that of curve25519-dalek.
    "cx448": Review(
        texts=(Text("src/curve/montgomery.rs", pattern=COPYRIGHT_LINES), Text("LICENSE", crate="curve25519-dalek"))
    ),
    "librocksdb-sys": Review(
        texts=(Text("LICENSE", crate="rocksdb"),),
        bundled=(
            # RocksDB offers a choice between Apache-2.0 and GPL-2.0. Its LevelDB code is under BSD-3-Clause.
            Bundled(
                "RocksDB",
                "Apache-2.0 AND BSD-3-Clause",
                (Text("rocksdb/LICENSE.Apache"), Text("rocksdb/LICENSE.leveldb")),
                Text("Cargo.toml", pattern=r'(?m)^version = ".*\+(.*)"'),
            ),
            Bundled(
                "Snappy",
                "BSD-3-Clause",
                (Text("snappy/COPYING"),),
                Text("snappy/CMakeLists.txt", pattern=r"project\(Snappy VERSION (\S+)"),
            ),
            Bundled(
                "xxHash",
                "BSD-2-Clause",
                tuple(Text(f"rocksdb/util/{name}", pattern=XXHASH_HEADER) for name in ("xxhash.h", "xxph3.h")),
            ),
        ),
    ),
    "libyaml-safer": Review(license="MIT"),
    "openraft": USES_APACHE,
    "openraft-rt": USES_APACHE,
    "openraft-rt-tokio": USES_APACHE,
    "opentelemetry": USES_APACHE,
    "opentelemetry-http": USES_APACHE,
    "opentelemetry-otlp": USES_APACHE,
    "opentelemetry-proto": Review(
        texts=(APACHE,),
        bundled=(Bundled("OpenTelemetry protocol", "Apache-2.0", (Text("src/proto/opentelemetry-proto/LICENSE"),)),),
    ),
    "opentelemetry_sdk": USES_APACHE,
    "prometheus-client": Review(),
    "prost-reflect": Review(bundled=(PROTOBUF,)),
    "prost-types": Review(bundled=(PROTOBUF,)),
    "regex-syntax": Review(
        bundled=(Bundled("Unicode tables", "Unicode-DFS-2016", (Text("src/unicode_tables/LICENSE-UNICODE"),)),)
    ),
    "ring": Review(
        bundled=(
            Bundled("BoringSSL", "Apache-2.0 AND ISC", (Text("LICENSE-BoringSSL"), Text("LICENSE-other-bits"))),
            Bundled("fiat-crypto", "Apache-2.0", (Text("third_party/fiat/LICENSE"),)),
        )
    ),
    "russh": USES_APACHE,
    "russh-cryptovec": USES_APACHE,
    "russh-util": USES_APACHE,
    "signal-hook": Review(),
    "tikv-jemalloc-sys": Review(
        bundled=(
            Bundled(
                "jemalloc",
                "BSD-2-Clause",
                (Text("jemalloc/COPYING"),),
                Text("Cargo.toml", pattern=r'(?m)^version = ".*\+(.*)"'),
            ),
        )
    ),
    "tonic-health": grpc_protocol("gRPC health protocol", "health.proto"),
    "tonic-prost": Review(texts=(Text("LICENSE", crate="tonic"),)),
    "tonic-reflection": grpc_protocol("gRPC reflection protocol", "reflection_v1.proto"),
    "tonic-types": grpc_protocol("Google RPC error model", "error_details.proto", "status.proto"),
    "unicode-segmentation": Review(bundled=(UNICODE,)),
    "unicode-width": Review(bundled=(UNICODE,)),
    "walkdir": Review(),
    "webpki-roots": Review(bundled=(Bundled("Mozilla root certificates", "CDLA-Permissive-2.0", (Text("LICENSE"),)),)),
}
