// Package redact hides configuration values from environment variables, which may be secrets. They
// are redacted where text leaves the agent, so that code that creates findings or logs need not
// handle them.
package redact

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/status"
)

// Value returns a copy of tree in whose strings such values are replaced by ${NAME}.
func Value[T any](cfg *config.Config, tree T) T {
	if cfg.Hides() {
		return Strings(tree, cfg.Hide)
	}
	return tree
}

// Strings returns a copy of tree in which replace was applied to each string but the identifiers.
func Strings[T any](tree T, replace func(string) string) T {
	redactValue(reflect.ValueOf(&tree).Elem(), replace)
	return tree
}

// View is like Value but keeps node addresses, which come from beats and which 'backhand
// doctor' connects to.
func View(cfg *config.Config, v status.View) status.View {
	out := Value(cfg, v)
	for i := range v.Rows {
		if !v.Rows[i].Physical {
			out.Rows[i].Address = v.Rows[i].Address
		}
	}
	return out
}

// redactValue redacts v in place, copying the data that it points to first.
func redactValue(v reflect.Value, replace func(string) string) {
	if !v.CanSet() || v.IsZero() {
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(replace(v.String()))
	case reflect.Pointer:
		own := reflect.New(v.Type().Elem())
		own.Elem().Set(v.Elem())
		v.Set(own)
		redactValue(own.Elem(), replace)
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		for i := range v.Len() {
			redactValue(v.Index(i), replace)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if value.Kind() != reflect.String || !isIdentifierField(field.Name, value.String()) {
				redactValue(value, replace)
			}
		}
	}
}

// isIdentifierField reports whether a field holds an identifier that programs depend on, which must
// stay even if a variable happens to have the same value.
func isIdentifierField(field, text string) bool {
	return slices.Contains([]string{"Cluster", "ConfigHash", "Farm", "ID", "Kind", "Name", "State"}, field) && !strings.ContainsAny(text, ":/ ")
}

// Error returns err unchanged unless its text needs redacting.
func Error(cfg *config.Config, err error) error {
	if text := cfg.Hide(err.Error()); text != err.Error() {
		return errors.New(text)
	}
	return err
}

// Handler returns a handler that redacts messages and attributes, and passes them to next. current
// returns the configuration, or nil before the first is loaded.
func Handler(next slog.Handler, current func() *config.Config) slog.Handler {
	return handler{next, current}
}

type handler struct {
	slog.Handler
	config func() *config.Config
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	cfg := h.config()
	if cfg == nil || !cfg.Hides() {
		return h.Handler.Handle(ctx, r)
	}
	out := slog.NewRecord(r.Time, r.Level, cfg.Hide(r.Message), r.PC)
	for attr := range r.Attrs {
		out.AddAttrs(h.redactAttr(attr))
	}
	return h.Handler.Handle(ctx, out)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for i := range attrs {
		attrs[i] = h.redactAttr(attrs[i])
	}
	return handler{h.Handler.WithAttrs(attrs), h.config}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.config}
}

func (h handler) redactAttr(attr slog.Attr) slog.Attr {
	if cfg, text := h.config(), attr.Value.Resolve().String(); cfg != nil && cfg.Hide(text) != text {
		return slog.String(attr.Key, cfg.Hide(text))
	}
	return attr
}
