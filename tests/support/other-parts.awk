# Reads the tests that `cargo test -- --bench` lists, and prints a --skip for each that another part of the scripts runs.
# Those are the ignored tests whose reason doesn't start with "needs", or names a script.

/^ +Compiling outboxd/ { print >"/dev/stderr" }
/^error/ { has_failed = 1 }
has_failed { print >"/dev/stderr" }

/^test .* \.\.\. ignored/ {
    if (/ ignored, / && (!/ ignored, needs / || /tests\//)) others[$2]
    else included[$2]
}

END {
    for (other in others) {
        print "--skip=" other
        for (name in included) if (index(name, other)) {
            print "--skip=" other " would also skip " name ": rename one of them" >"/dev/stderr"
            exit 1
        }
    }
}
