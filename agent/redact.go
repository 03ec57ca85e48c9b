package agent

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

// Configuration values from environment variables may be secrets. They are redacted centrally,
// where text leaves the agent, so that code that creates findings or logs need not handle them.

// redact returns a copy of tree in whose strings such values are replaced by ${NAME}.
func redact[T any](cfg *config.Config, tree T) T {
	if cfg.Hides() {
		redactValue(reflect.ValueOf(&tree).Elem(), cfg.Hide)
	}
	return tree
}

// redactView is like redact but keeps node addresses, which come from beats and which 'backhand
// doctor' connects to.
func redactView(cfg *config.Config, v status.View) status.View {
	out := redact(cfg, v)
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

// trimURLQuery removes the query, which may hold a token, from a fallback URL. The proxy uses that
// URL as the name of a member. Other names stay unchanged.
func trimURLQuery(name string) string {
	if before, _, ok := strings.Cut(name, "?"); ok && strings.Contains(before, "://") {
		return before
	}
	return name
}

// redactExplanation is like redact, and also removes the queries of fallback URLs.
func redactExplanation(cfg *config.Config, e Explanation) Explanation {
	for _, f := range e.Forwards {
		if shown := trimURLQuery(f.To); shown != f.To {
			redactValue(reflect.ValueOf(&e).Elem(), strings.NewReplacer(f.To, shown).Replace)
		}
	}
	return redact(cfg, e)
}

// redactError returns err unchanged unless its text needs redacting.
func redactError(cfg *config.Config, err error) error {
	if text := cfg.Hide(err.Error()); text != err.Error() {
		return errors.New(text)
	}
	return err
}

// redactingHandler is a slog.Handler that redacts messages and attributes.
type redactingHandler struct {
	slog.Handler
	config func() *config.Config // returns nil before the first is loaded
}

func (h redactingHandler) Handle(ctx context.Context, r slog.Record) error {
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

func (h redactingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for i := range attrs {
		attrs[i] = h.redactAttr(attrs[i])
	}
	return redactingHandler{h.Handler.WithAttrs(attrs), h.config}
}

func (h redactingHandler) WithGroup(name string) slog.Handler {
	return redactingHandler{h.Handler.WithGroup(name), h.config}
}

func (h redactingHandler) redactAttr(attr slog.Attr) slog.Attr {
	if cfg, text := h.config(), attr.Value.Resolve().String(); cfg != nil && cfg.Hide(text) != text {
		return slog.String(attr.Key, cfg.Hide(text))
	}
	return attr
}
