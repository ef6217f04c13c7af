package autoscaling

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestStateOf_RejectsRecordsThatTheTaintsDoNotSupport(t *testing.T) {
	for record, want := range map[string]bool{
		`{"format":1,"phase":"On"}`: true, `{"format":1,"phase":"Off"}`: false, `{"format":2,"phase":"On"}`: false,
		`{"format":1,"phase":"Other"}`: false, `{`: false,
	} {
		node := &corev1.Node{}
		node.Annotations = map[string]string{StateAnnotation: record}
		if _, valid := StateOf(node); valid != want || Startable(node) {
			t.Errorf("%s: got valid=%v and startable=%v, want %v and false", record, valid, Startable(node), want)
		}
	}
}

func TestRecordedTexts_AreSafeToPrint(t *testing.T) {
	node, forged := &corev1.Node{}, strings.Repeat(`\u001b[2J\n`, 1000)
	node.Annotations = map[string]string{StateAnnotation: `{"format":1,"phase":"On","reason":"` + forged + `","problem":"` + forged + `"}`}
	for _, text := range []string{Explain(node), Problems([]*corev1.Node{node})[0]} {
		if len(text) > 1000 || strings.ContainsAny(text, "\x1b\n") {
			t.Errorf("got %q, want a short text without control characters", text)
		}
	}
}
