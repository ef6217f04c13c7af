package sources

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/store"
)

const (
	eventsStart, eventsEnd = "/registry/events/", "/registry/events0"
	encryptedPrefix        = "k8s:enc:"
	// eventBatchInterval keeps a stream of Events from waking the watcher for each write.
	eventBatchInterval = 100 * time.Millisecond
)

var (
	storageCodec      = protobuf.NewSerializer(scheme.Scheme, scheme.Scheme)
	identifierPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\w.:-]{1,253}$`) })
	// eventPhrases matches the parts of an Event's message that are kept. The rest can quote a Secret, as the output of a
	// probe does, or an object of another namespace.
	eventPhrases = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(strings.Join([]string{
			`(Liveness|Readiness|Startup) probe (failed|errored)`, `statuscode: \d{3}\b`,
			`connection refused`, `context deadline exceeded`, `no space left on device`, `permission denied`, `exceeded quota`,
			`Back-off (restarting failed container|pulling image)`, `Failed to pull image`, `ErrImage(Never)?Pull`, `ImagePullBackOff`,
			`(?i:secret|configmap|persistentvolumeclaim) "[a-z0-9.-]{1,253}" not found`,
			`Insufficient (cpu|memory|ephemeral-storage)`, `untolerated taint`, `node affinity/selector`, `unbound immediate PersistentVolumeClaims`,
		}, "|"))
	})
)

// EventWatcher records the Events of type Warning. It follows the store, because a watch of the API would decode every
// Event, and an informer would keep them.
type EventWatcher struct {
	Store *store.Store
	// Client reads the Events that are stored encrypted, which only an operator's own EncryptionConfiguration asks for.
	Client func() (kubernetes.Interface, error)
	Record RecordFunc
	Log    *slog.Logger
}

// Run records the Events that are written from now on, until ctx ends.
func (w EventWatcher) Run(ctx context.Context) {
	for {
		if err := w.follow(ctx); err != nil {
			w.Log.Warn("the timeline has missed some Events", "err", err)
		}
		if !delay.Sleep(ctx, time.Second) {
			return
		}
	}
}

func (w EventWatcher) follow(ctx context.Context) error {
	watcher, err := w.Store.Watch(store.WatchOptions{Key: []byte(eventsStart), RangeEnd: []byte(eventsEnd), NoDelete: true})
	if err != nil {
		return err
	}
	defer watcher.Close()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-watcher.Ready():
		}
		batch, err := watcher.Next()
		if err != nil {
			return err
		}
		for _, change := range batch.Events {
			if event := w.decodeWarning(ctx, change.Kv); event != nil {
				w.Record(event, eventEntries(event)...)
			}
		}
		if len(batch.Events) < 100 { // A longer batch may be part of a backlog.
			delay.Sleep(ctx, eventBatchInterval)
		}
	}
}

// decodeWarning returns nil for an Event that is certainly no warning, or that cannot be read.
func (w EventWatcher) decodeWarning(ctx context.Context, stored *mvccpb.KeyValue) *corev1.Event {
	if bytes.HasPrefix(stored.Value, []byte(encryptedPrefix)) {
		client, err := w.Client()
		if err != nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		namespace, name, _ := strings.Cut(strings.TrimPrefix(string(stored.Key), eventsStart), "/")
		event, err := client.CoreV1().Events(namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return nil
		}
		return event
	}
	if !bytes.Contains(stored.Value, []byte(corev1.EventTypeWarning)) {
		return nil
	}
	event := &corev1.Event{}
	if _, _, err := storageCodec.Decode(stored.Value, nil, event); err != nil {
		return nil
	}
	event.ResourceVersion = strconv.FormatInt(stored.ModRevision, 10)
	return event
}

// eventEntries returns an entry for a warning. Users can write Events, so one about another namespace is ignored.
func eventEntries(event *corev1.Event) []timeline.Entry {
	about := event.InvolvedObject
	if event.Type != corev1.EventTypeWarning || about.Namespace != "" && about.Namespace != event.Namespace {
		return nil
	}
	name := identifier(about.Name)
	if about.Namespace != "" {
		name = about.Namespace + "/" + name
	}
	count := event.Count
	if event.Series != nil {
		count = event.Series.Count
	}
	phrases := slices.Compact(eventPhrases().FindAllString(timeline.Truncate(event.Message), 3))
	return []timeline.Entry{{
		Kind: timeline.KindEvent, Warning: true, Object: strings.ToLower(identifier(about.Kind)) + " " + name,
		Namespace: about.Namespace, UID: identifier(string(about.UID)), Key: fmt.Sprintf("%s/%d", event.UID, count),
		Message: withDetail("Warning event "+cmp.Or(identifier(event.Reason), "without a reason"), strings.Join(phrases, ", ")),
	}}
}

// identifier returns text if it is a name or a reason, and "" if it is free text.
func identifier(text string) string {
	if !identifierPattern().MatchString(text) {
		return ""
	}
	return text
}
