# Reads the output of `cargo test`, whose exit code is `status`, and tells skipped tests from failed ones. A test that
# lacks a program fails with "SKIPPED, needs …" (`skip` in src/lib.rs). Both kinds are added to the folder `report`.

function end_section() {
    if (needs != "") {
        print needs >>(report "/skipped")
        skipped++
    } else if (name != "") {
        printf "%s", section
        print name "\n    " substr(reason, 1, 200) >>(report "/failed")
    }
    name = needs = section = reason = ""
}

/^---- .* stdout ----$/ { end_section(); name = $2 }
/^failures:$/ { end_section() }
name != "" { section = section $0 "\n" }
# Only the first panic counts. Later ones may be its consequences.
name != "" && reason == "" && last[(NR - 1) % 30] ~ / panicked at / {
    reason = $0
    if (sub(/^SKIPPED, needs /, "")) needs = $0
}
/^test result: / { passed += $4; not_passed += $6 }
/process didn't exit successfully|could not execute process/ && name == "" { crashed = 1 }
{ last[NR % 30] = $0 }

END {
    end_section()
    printf "%d passed, %d failed, %d skipped\n", passed, not_passed - skipped, skipped
    if (crashed || (status != 0 && not_passed == 0)) {
        for (line = NR - 29; line <= NR; line++) if (line > 0) print last[line % 30]
        exit 1
    }
    if (passed + not_passed == 0) {
        print "no test matched"
        exit 1
    }
    exit status != 0 && not_passed != skipped
}
