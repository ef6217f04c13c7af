//go:build system

package wide

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
)

// format is a form of response.
type format struct {
	name, accept string
	kind         string // of the response, if that is not the requested kind
}

var (
	jsonFormat     = format{name: "JSON", accept: inJSON}
	protobufFormat = format{name: "protobuf", accept: inProtobuf}
	yamlFormat     = format{name: "YAML", accept: runtime.ContentTypeYAML}
	tableFormat    = format{name: "table", accept: inJSON + ";as=Table;g=meta.k8s.io;v=v1", kind: "Table"}
	// metadataFormat is what client-go's metadata client asks for.
	metadataFormat = format{name: "metadata", accept: inProtobuf + ";as=PartialObjectMetadataList;g=meta.k8s.io;v=v1", kind: "PartialObjectMetadataList"}
)

func readCases() (all []benchCase) {
	for _, c := range []struct {
		kind        *kind
		gets, lists []format
	}{
		{configMap, []format{jsonFormat, protobufFormat}, []format{jsonFormat, protobufFormat, yamlFormat, tableFormat}},
		{deployment, []format{jsonFormat, protobufFormat, yamlFormat}, []format{jsonFormat, protobufFormat, tableFormat, metadataFormat}},
		{pod, []format{tableFormat}, []format{jsonFormat, protobufFormat, tableFormat, metadataFormat}},
		{smallCustom, []format{jsonFormat}, []format{jsonFormat, yamlFormat, tableFormat, metadataFormat}},
		{largeCustom, []format{jsonFormat, yamlFormat, tableFormat}, []format{jsonFormat, tableFormat, metadataFormat}},
		{smallSecret, []format{protobufFormat}, []format{protobufFormat}},
		{largeSecret, []format{jsonFormat}, nil},
	} {
		for _, f := range c.gets {
			all = append(all, get(c.kind, f))
		}
		for _, f := range c.lists {
			all = append(all, list(c.kind, f))
		}
	}
	return append(all, listInPages(pod), listByLabel(pod), listByLabel(largeCustom))
}

func get(k *kind, f format) benchCase {
	return singleStep(k.title, "get as "+f.name, func(t *testing.T, s *side) step {
		w := s.newWorkingSet(t, k)
		return step{run: func(client int, _ int64) error {
			o := w.next(client)
			return s.do(t.Context(), request{path: o.path, accept: f.accept, want: []string{marker, o.name, cmp.Or(f.kind, k.name)}})
		}}
	})
}

// listCase has one client, because some lists take longer than a turn.
func listCase(k *kind, row string, setUp func(t *testing.T, s *side, size int) step) benchCase {
	c := singleStep(k.title, row, func(t *testing.T, s *side) step { return setUp(t, s, s.fill(t, k)) })
	c.clients = 1
	return c
}

func checkListSize(got, want int) error {
	if got != want {
		return fmt.Errorf("got a list of %d objects, want %d", got, want)
	}
	return nil
}

func countObjects(response []byte) int { return bytes.Count(response, []byte(marker)) }

// listStep repeats a list that must have a number of objects.
func (s *side) listStep(t *testing.T, r request, size int) step {
	return step{run: func(int, int64) error {
		body, err := s.send(t.Context(), r)
		if err != nil {
			return err
		}
		return checkListSize(countObjects(body), size)
	}}
}

func list(k *kind, f format) benchCase {
	return listCase(k, fmt.Sprintf("list %d as %s", k.listSize, f.name), func(t *testing.T, s *side, size int) step {
		return s.listStep(t, request{path: k.collection(listNamespace), accept: f.accept, want: []string{cmp.Or(f.kind, k.name+"List")}}, size)
	})
}

func listByLabel(k *kind) benchCase {
	return listCase(k, fmt.Sprintf("list a third of %d by label", k.listSize), func(t *testing.T, s *side, size int) step {
		shard := func(i int) string { return newGenerator(s.seed, listedName(i)).metadata("", "").Labels[shardLabel] }
		selected := 0
		for i := range size {
			if shard(i) == shard(0) {
				selected++
			}
		}
		return s.listStep(t, request{path: k.collection(listNamespace) + "?" + selecting(shardLabel, shard(0)), accept: k.mediaType()}, selected)
	})
}

// continueField is near the start of a list of a built-in kind.
var continueField = regexp.MustCompile(`"continue":"([^"]+)"`)

func listInPages(k *kind) benchCase {
	const pages = 5
	return listCase(k, fmt.Sprintf("list %d in %d pages", k.listSize, pages), func(t *testing.T, s *side, size int) step {
		first := fmt.Sprintf("%s?limit=%d", k.collection(listNamespace), size/pages)
		return step{run: func(int, int64) error {
			listed := 0
			for path := first; ; {
				body, err := s.send(t.Context(), request{path: path})
				if err != nil {
					return err
				}
				listed += countObjects(body)
				next := continueField.FindSubmatch(body[:min(len(body), 1000)])
				if next == nil {
					return checkListSize(listed, size)
				}
				path = first + "&continue=" + url.QueryEscape(string(next[1]))
			}
		}}
	})
}
