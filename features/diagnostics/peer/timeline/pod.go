package timeline

import (
	"slices"
	"strings"
)

var podKinds = []Kind{KindExit, KindEvent, KindDeletion, KindEviction, KindOOM, KindChange, KindAutomation}

// PodHistory returns the entries about the pods that had this name, and the changes that may have ended them: those
// of their workloads, and the deletion of their namespace or of several of its pods. It is much cheaper than History.
func (r *Recorder) PodHistory(namespace, name string) History {
	var h History
	r.mu.Lock()
	for _, kind := range podKinds {
		h.Entries = append(h.Entries, r.pending[kind]...)
	}
	r.mu.Unlock()
	for _, kind := range podKinds {
		text := " " + namespace + "/" + name + `"`
		if kind == KindChange || kind == KindAutomation {
			text = " " + namespace
		}
		entries, problems := readValues[Entry](r.stateDir, entryFile(kind), text)
		h.Entries, h.Problems = append(h.Entries, entries...), append(h.Problems, problems...)
	}
	pod := "pod " + namespace + "/" + name
	wanted := map[string]bool{pod: true, "pods " + namespace + "/" + name: true, "pods in " + namespace: true, "namespaces " + namespace: true}
	for _, e := range h.Entries {
		if kind, owner, found := strings.Cut(e.Workload, "/"); found && e.Object == pod {
			wanted[kind+"s "+namespace+"/"+owner] = true
		}
	}
	h.Entries = slices.DeleteFunc(h.Entries, func(e Entry) bool { return !wanted[e.Object] })
	return h
}
