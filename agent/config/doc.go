// Package config loads and validates an agent's TOML configuration file. It reports all errors at
// once, each with its line and a suggested fix.
//
// Unknown settings and durations without a unit are errors. Addresses, chains and routes are
// validated by the packages that use them, so that no check is duplicated.
//
// Each TOML table has one source file, named after it, with its struct, parser and checks; load.go
// calls them in order. A new setting needs a field and a parser line there, and a line in
// contrib/docs/reference/configuration.md, which a test compares with the settings and their
// defaults. The other files hold shared helpers. Package document handles syntax and line numbers.
package config
