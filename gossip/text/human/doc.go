// Package human reads what people write, and formats what they read: files in any usual encoding,
// durations, sizes, counts, lists, and text from untrusted sources.
package human
