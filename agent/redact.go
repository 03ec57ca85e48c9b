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

// Values that the file takes from the environment may be secrets. They are hidden where text leaves the agent for people, so that
// nobody who writes a finding or a line of the log need think of it.

// redact returns a tree of plain data with ${NAME} for such values in all its texts. The original stays as it is.
func redact[T any](cfg *config.Config, tree T) T {
	if cfg.Hides() {
		redactValue(reflect.ValueOf(&tree).Elem(), cfg.Hide)
	}
	return tree
}

// redactView leaves the addresses of nodes as they are: beats have brought them, and 'backhand doctor' goes there.
func redactView(cfg *config.Config, v status.View) status.View {
	out := redact(cfg, v)
	for i := range v.Rows {
		if !v.Rows[i].Physical {
			out.Rows[i].Address = v.Rows[i].Address
		}
	}
	return out
}

// redactValue changes v, and copies what it points to before it changes that.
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

// isIdentifierField reports whether a field is a word that programs go by, which must stay if a variable happens to be spelt alike.
func isIdentifierField(field, text string) bool {
	return slices.Contains([]string{"Cluster", "ConfigHash", "Farm", "ID", "Kind", "Name", "State"}, field) && !strings.ContainsAny(text, ":/ ")
}

// redactError returns err itself, unless it shows such a value.
func redactError(cfg *config.Config, err error) error {
	if text := cfg.Hide(err.Error()); text != err.Error() {
		return errors.New(text)
	}
	return err
}

// redactingHandler hides them in the log.
type redactingHandler struct {
	slog.Handler
	config func() *config.Config // nil before the first file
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
