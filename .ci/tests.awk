# Formats go test -json output: a line per package, the full output of failed tests, and skipped
# tests with their reasons, unless QUIET_SKIPS is set. It appends each test's time to the file in
# the variable "durations". Works with any awk.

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

# keep buffers a line of a test's output. Appending to one string would take quadratic time, and a
# crash can print millions of lines.
function keep(package, test, output,   n) {
	if (!((package, test) in count)) order[package, ++tests[package]] = test
	n = ++count[package, test]
	if (n <= max_lines) line[package, test, n] = output
	if (!(package in crashed) && output ~ /^(panic:|fatal error:|SIG[A-Z]+:|ThreadSanitizer:)/)
		crashed[package] = crash_lines
	if ((package in crashed) && crashed[package]-- > 0)
		failures = failures "failed: " (crashed[package] == crash_lines - 1 ? package " " test ": " : "") output
}

# flush discards a test's buffered output, after printing it if show is set.
function flush(package, test, show,   i) {
	for (i = 1; i <= count[package, test] && i <= max_lines; i++) {
		if (show) printf "%s", line[package, test, i]
		delete line[package, test, i]
	}
	if (show && count[package, test] > max_lines) print "(" count[package, test] - max_lines " more lines)"
	delete count[package, test]
}

BEGIN { max_lines = 5000; crash_lines = 10 }

function handle_event(action, package, test, output) {
	if (action == "build-output" || package == "") {
		printf "%s", output
	} else if (action == "output" && test == "") {
		if (output ~ /^-test.shuffle/) seed[package] = output
		else if (output != "PASS\n") printf "%s", output
	} else if (action == "output") {
		if (output !~ /^=== /) keep(package, test, output)
	} else if (action == "fail" && test == "") {
		# Any remaining output belongs to tests that never finished.
		for (i = 1; i <= tests[package]; i++)
			flush(package, order[package, i], 1)
		printf "%s", seed[package]
	} else if (action == "fail") {
		# Logs of child processes can bury the assertion, so repeat the first lines at the end.
		failures = failures "failed: " package " " test "\n"
		for (i = 1; i <= count[package, test] && i <= 10; i++) {
			first = substr(line[package, test, i], 1, 400)
			sub(/\n$/, "", first)
			failures = failures "failed: " first "\n"
		}
		flush(package, test, 1)
	} else if (action == "skip" && test != "") {
		skipped[++skips] = package " "
		for (i = 1; i <= count[package, test]; i++) skipped[skips] = skipped[skips] line[package, test, i]
		flush(package, test, 0)
	} else if (action == "pass" && test != "") {
		if (test !~ /\//) printf "%5d s  %s %s\n", elapsed(), package, test >>durations
		flush(package, test, 0)
	}
	fflush()
}

/^\{/ { handle_event(value("Action"), value("Package"), value("Test"), unescape(value("Output"))); next }
{ print }

END {
	printf "%s", failures
	if (!skips || ENVIRON["QUIET_SKIPS"]) exit
	print "\nskipped:"
	for (i = 1; i <= skips; i++) printf "%s", skipped[i]
}
