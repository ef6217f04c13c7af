package peer

import (
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

// textKind is the value of a field's tag "text". Package consoleapi describes them.
type textKind string

const (
	plainText    textKind = ""
	constantText textKind = "constant"
	quoteText    textKind = "quote"
	entryText    textKind = "entry"
)

const omittedText = "(the details are left out)"

// withoutQuote returns the part of a text that cannot quote a secret.
func withoutQuote(kind textKind, text string) string {
	switch kind {
	case quoteText:
		return omittedText
	case entryText:
		text, _, _ = strings.Cut(text, ": ")
	case plainText, constantText:
	}
	return text
}

// scrub replaces each text of a page that is not a constant, and shortens it. It finds them by reflection, so that a new
// field is covered by default. Constants stay, because a Secret may hold the same word and the script depends on them.
//
// It also drops the times that JSON cannot encode. Nodes and users choose some, and one would leave the whole page empty.
func scrub(page *consoleapi.Page, replace func(textKind, string) string) {
	scrubValue(reflect.ValueOf(page), plainText, func(kind textKind, text string) string { return timeline.Truncate(replace(kind, text)) })
}

// eachText visits the texts that scrub would replace.
func eachText(page *consoleapi.Page, visit func(textKind, string)) {
	scrubValue(reflect.ValueOf(page), plainText, func(kind textKind, text string) string {
		visit(kind, text)
		return text
	})
}

func scrubValue(v reflect.Value, kind textKind, replace func(textKind, string) string) {
	switch k := v.Kind(); {
	case k == reflect.String && kind != constantText && v.Len() > 0:
		v.SetString(replace(kind, v.String()))
	case k == reflect.Pointer && !v.IsNil():
		scrubValue(v.Elem(), kind, replace)
	case k == reflect.Slice:
		for i := range v.Len() {
			scrubValue(v.Index(i), kind, replace)
		}
	case k == reflect.Struct && v.Type() == timeType:
		t, _ := reflect.TypeAssert[*time.Time](v.Addr())
		if *t = t.UTC(); t.Year() < 0 || t.Year() > 9999 {
			*t = time.Time{}
		}
	case k == reflect.Struct:
		for i, fieldKind := range fieldKinds(v.Type()) {
			scrubValue(v.Field(i), fieldKind, replace)
		}
	}
}

var (
	timeType = reflect.TypeFor[time.Time]()
	// kindsByType saves parsing the tags for each row of each refresh.
	kindsByType sync.Map
)

func fieldKinds(t reflect.Type) []textKind {
	cached, _ := kindsByType.Load(t)
	kinds, ok := cached.([]textKind)
	if !ok {
		for field := range t.Fields() {
			kinds = append(kinds, textKind(field.Tag.Get("text")))
		}
		kindsByType.Store(t, kinds)
	}
	return kinds
}
