//go:build system

package wide

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"

	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const watcherCount = 20

func watchCases() []benchCase {
	metadata := format{name: "metadata", accept: inProtobuf + ";as=PartialObjectMetadata;g=meta.k8s.io;v=v1"}
	return []benchCase{
		watchedPatch(configMap, jsonFormat), watchedPatch(pod, protobufFormat),
		watchedPatch(smallCustom, jsonFormat), watchedPatch(largeCustom, jsonFormat), watchedPatch(largeCustom, metadata),
		streamingList(pod), streamingList(largeCustom),
	}
}

// eventStream splits a watch into its events, without decoding them.
type eventStream struct {
	io.Closer
	reader *bufio.Reader
	isJSON bool
}

func openWatch(ctx context.Context, c *kubernetes.Clientset, path, accept string) (*eventStream, error) {
	body, err := request{path: path, accept: accept}.build(c).Stream(ctx)
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", path, err)
	}
	return &eventStream{Closer: body, reader: bufio.NewReader(body), isJSON: accept == inJSON}, nil
}

// next returns one event. In JSON that is a line, and in protobuf it follows its length.
func (e *eventStream) next() ([]byte, error) {
	if e.isJSON {
		return e.reader.ReadBytes('\n')
	}
	var length uint32
	if err := binary.Read(e.reader, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	event := make([]byte, length)
	_, err := io.ReadFull(e.reader, event)
	return event, err
}

// countModifications adds the events to a counter, until the stream ends or has another event than a modification.
func (e *eventStream) countModifications(count *atomic.Int64) error {
	for {
		event, err := e.next()
		if err != nil {
			return err
		}
		if !bytes.Contains(event[:min(len(event), 30)], []byte("MODIFIED")) || countObjects(event) != 1 {
			return fmt.Errorf("got the event %.500q, want the modification of one object", event)
		}
		count.Add(1)
	}
}

// watchedPatch measures a patch with its delivery to watchers, each of which has a connection of its own.
func watchedPatch(k *kind, f format) benchCase {
	return singleStep(k.title, fmt.Sprintf("patch with %d watchers of %s", watcherCount, f.name), func(t *testing.T, s *side) step {
		w := s.newWorkingSet(t, k)
		path := k.collection(workNamespace) + "?" + selecting(setLabel, w.name)
		listed, err := s.send(t.Context(), request{path: path + "&limit=1", accept: tableFormat.accept, want: []string{`"resourceVersion"`}})
		must(t, err)
		path += "&watch=true&resourceVersion=" + string(resourceVersionField.FindSubmatch(listed)[1])

		var watchers sync.WaitGroup
		t.Cleanup(watchers.Wait)
		watching, stop := context.WithCancelCause(t.Context())
		t.Cleanup(func() { stop(nil) })
		received := make([]atomic.Int64, sized(watcherCount))
		for i := range received {
			events, err := openWatch(watching, s.connect(t), path, f.accept)
			must(t, err)
			watchers.Go(func() {
				defer events.Close()
				stop(events.countModifications(&received[i]))
			})
		}

		patches, firstRevision := mergePatch.step(t, s, w), s.revisions.Load()
		patches.await = func() {
			plane.Await(t, "the delivery of all events", func(context.Context) error {
				must(t, context.Cause(watching))
				for i := range received {
					if got, want := received[i].Load(), s.revisions.Load()-firstRevision; got != want {
						return fmt.Errorf("watcher %d got %d events, want %d", i, got, want)
					}
				}
				return nil
			})
		}
		return patches
	})
}

// streamingList is how an informer fills its cache: it watches from the start, until a bookmark ends the existing objects.
func streamingList(k *kind) benchCase {
	const query = "?watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
	return listCase(k, fmt.Sprintf("streaming list of %d", k.listSize), func(t *testing.T, s *side, size int) step {
		return step{run: func(int, int64) error {
			events, err := openWatch(t.Context(), s.client, k.collection(listNamespace)+query, k.mediaType())
			if err != nil {
				return err
			}
			defer events.Close()
			for listed := 0; ; {
				event, err := events.next()
				if err != nil {
					return err
				}
				if bytes.Contains(event, []byte("k8s.io/initial-events-end")) {
					return checkListSize(listed, size)
				}
				listed += countObjects(event)
			}
		}}
	})
}
