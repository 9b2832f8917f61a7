//! The library is empty: the package exists for the archive that the build script of libfuzzer-sys
//! makes.
