package stream

// Field is a decoded header, pseudo-header or trailer.
type Field struct{ Name, Value string }

// FieldOverhead is added to the lengths of name and value to compute a field's size.
const FieldOverhead = 32

// Size returns the field's size as HPACK and QPACK define it.
func (f Field) Size() int { return len(f.Name) + len(f.Value) + FieldOverhead }

// FieldSection holds decoded headers or trailers. The zero value is empty.
type FieldSection struct {
	Fields []Field
	Size   int // of all Fields; decoders stop adding once it exceeds Limits.MaxFieldSection
}

// Add appends a field.
func (s *FieldSection) Add(f Field) { s.Fields, s.Size = append(s.Fields, f), s.Size+f.Size() }

// Value returns the value of the first field with the name, or "".
func (s *FieldSection) Value(name string) string {
	for _, f := range s.Fields {
		if f.Name == name {
			return f.Value
		}
	}
	return ""
}
