// Package config reads the one TOML file of an agent and checks it: every mistake of a file is reported at once, each
// with its line and what to do about it.
//
// A key that is not known is a mistake, and so is a duration without a unit. The checks of an address, a chain or a route
// are those of the packages that use them; nothing is judged twice.
//
// Each table of the TOML has one file here, named after it, with its struct, its reading and its checks; load.go has their order.
// A new key is a field and a line there, and a line in contrib/docs/configuration.md, which a test holds to the keys and their defaults.
// What several tables share is in address.go, chain.go, path.go, reach.go, secret.go and template.go. The text itself, with its
// lines and spellings, is read by package internal/document.
package config
