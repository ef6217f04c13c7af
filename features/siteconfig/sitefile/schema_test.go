package sitefile

import (
	"fmt"
	"strings"
	"testing"
)

func TestSchema_OffersOnlyValidNodeSettings(t *testing.T) {
	schema, err := Schema()
	if err != nil {
		t.Fatal(err)
	}
	for key := range strings.FieldsSeq("memoryReservationPolicy memorySwap.swapBehavior rememberPods logLevel proxy.mode proxy.scheduler") {
		property, text := schema, "%s"
		for name := range strings.SplitSeq("nodes.settings."+key, ".") {
			property, text = property.Properties[name], fmt.Sprintf(text, "{"+name+": %s}")
		}
		if len(property.Enum) < 2 {
			t.Errorf("%s: got the values %v, want a choice", key, property.Enum)
		}
		for _, value := range property.Enum {
			if _, err := parse(t.TempDir(), fmt.Sprintf(text, value), nil); err != nil {
				t.Errorf("%s: got %v, want the schema's value %v to be valid", key, err, value)
			}
		}
	}
}
