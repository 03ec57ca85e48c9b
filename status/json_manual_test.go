package status

import (
	"cmp"
	"encoding/json"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Scripts rely on the keys that the manual lists, so its tables must have exactly those of the types.
func TestManualListsJSONKeys(t *testing.T) {
	for page, typ := range map[string]reflect.Type{"status.md": reflect.TypeFor[View](), "history.md": reflect.TypeFor[Timeline]()} {
		listed, actual := manualJSONKeys(t, page), jsonKeys("", typ)
		for _, key := range actual {
			if !slices.Contains(listed, key) {
				t.Errorf("reference/%s does not list the JSON key %s", page, key)
			}
		}
		for _, key := range listed {
			if !slices.Contains(actual, key) {
				t.Errorf("reference/%s lists %s, which the JSON does not have", page, key)
			}
		}
	}
}

// manualJSONKeys returns the keys in the manual's table, as paths such as "rows.host.cpus".
func manualJSONKeys(t *testing.T, file string) []string {
	t.Helper()
	page, err := os.ReadFile("../contrib/docs/reference/" + file)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## JSON keys\n")
	section, _, _ = strings.Cut(section, "\n## ")
	name := regexp.MustCompile("`([^`]+)`")
	var paths []string
	for row := range strings.Lines(section) {
		objects, keys, _ := strings.Cut(row, " | ")
		prefixes := []string{""} // the row for the top level names no object
		if strings.Contains(objects, "`") {
			prefixes = nil
		}
		for _, object := range name.FindAllStringSubmatch(objects, -1) {
			prefixes = append(prefixes, object[1]+".")
		}
		for _, prefix := range prefixes {
			for _, key := range name.FindAllStringSubmatch(keys, -1) {
				paths = append(paths, prefix+key[1])
			}
		}
	}
	return paths
}

// jsonKeys returns the paths of all keys that a value of the type can have in JSON.
func jsonKeys(prefix string, typ reflect.Type) []string {
	if typ.Implements(reflect.TypeFor[json.Marshaler]()) {
		return nil
	}
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return jsonKeys(prefix, typ.Elem())
	case reflect.Struct:
		var paths []string
		for _, field := range reflect.VisibleFields(typ) {
			key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if !field.IsExported() || key == "-" || field.Anonymous && key == "" {
				continue
			}
			path := prefix + cmp.Or(key, field.Name)
			paths = append(paths, path)
			paths = append(paths, jsonKeys(path+".", field.Type)...)
		}
		return paths
	default:
		return nil
	}
}
