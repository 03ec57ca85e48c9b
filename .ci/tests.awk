# Formats go test -json output: a line per package, the full output of failed tests, skipped tests
# with their reasons, and the slowest tests. Works with any awk.

# value returns the JSON string of a key, still escaped, or "".
function value(key,   at, rest) {
	at = index($0, "\"" key "\":\"")
	if (!at) return ""
	rest = substr($0, at + length(key) + 4)
	match(rest, /^([^"\\]|\\.)*/)
	return substr(rest, 1, RLENGTH)
}

function unescape(s) {
	gsub(/\\\\/, "\001", s)
	gsub(/\\n/, "\n", s)
	gsub(/\\r/, "", s)
	gsub(/\\t/, "\t", s)
	gsub(/\\"/, "\"", s)
	gsub(/\\u003c/, "<", s)
	gsub(/\\u003e/, ">", s)
	gsub(/\\u0026/, "\\&", s)
	gsub(/\\u001b/, "", s)
	gsub(/\001/, "\\", s)
	return s
}

function elapsed(   at) {
	at = index($0, "\"Elapsed\":")
	return at ? substr($0, at + 10) + 0 : 0
}

# show prints and discards a test's buffered output.
function show(package, test) {
	printf "%s", buffered[package, test]
	delete buffered[package, test]
}

function handle_event(action, package, test, output) {
	if (action == "build-output" || package == "") {
		printf "%s", output
	} else if (action == "output" && test == "") {
		if (output ~ /^-test.shuffle/) seed[package] = output
		else if (output != "PASS\n") printf "%s", output
	} else if (action == "output") {
		if (output ~ /^=== /) return
		if (!((package, test) in buffered)) order[package, ++tests[package]] = test
		buffered[package, test] = buffered[package, test] output
	} else if (action == "fail" && test == "") {
		# Any remaining output belongs to tests that never finished.
		for (i = 1; i <= tests[package]; i++)
			if ((package, order[package, i]) in buffered) show(package, order[package, i])
		printf "%s", seed[package]
	} else if (action == "fail") {
		# Logs of child processes can bury the assertion, so repeat the first lines at the end.
		n = split(buffered[package, test], first, "\n")
		failures = failures "failed: " package " " test "\n"
		for (i = 1; i < n && i <= 10; i++) failures = failures "failed: " substr(first[i], 1, 400) "\n"
		show(package, test)
	} else if (action == "skip" && test != "") {
		skipped[++skips] = package " " buffered[package, test]
		delete buffered[package, test]
	} else if (action == "pass" && test != "") {
		if (test !~ /\//) slow[++passes] = sprintf("%8.2f s  %s %s", elapsed(), package, test)
		delete buffered[package, test]
	}
	fflush()
}

/^\{/ { handle_event(value("Action"), value("Package"), value("Test"), unescape(value("Output"))); next }
{ print }

END {
	printf "%s", failures
	print "\nthe slowest of " passes + 0 " tests that passed:"
	fflush()
	for (i = 1; i <= passes; i++) print slow[i] | "sort -rn | head -n 10"
	close("sort -rn | head -n 10")
	if (skips) print "\nskipped:"
	for (i = 1; i <= skips; i++) printf "%s", skipped[i]
}
