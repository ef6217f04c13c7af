package apt

// Own is the former name of WithoutIndexFields.
//
// Deprecated: Use [Paragraph.WithoutIndexFields].
func (p Paragraph) Own() Paragraph { return p.WithoutIndexFields() }
