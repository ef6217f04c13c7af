// Package podtabletest gives tests with fake clients a pod table like controld's, and counts the pods that it decodes.
package podtabletest

import (
	"strconv"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Table creates rows from decoded pods. The zero value is ready to use.
type Table struct {
	// Decoded counts how often the encoding of a row was read.
	Decoded atomic.Int64
	table   podtable.Table
}

type countedEncoding struct {
	raw   []byte
	reads *atomic.Int64
}

func (e countedEncoding) Protobuf(*[]byte) []byte {
	e.reads.Add(1)
	return e.raw
}

// Row returns the pod's row. It panics if the pod cannot be encoded.
func (t *Table) Row(pod *corev1.Pod) *podtable.Row {
	raw, err := pod.Marshal()
	if err != nil {
		panic(err)
	}
	revision, _ := strconv.ParseInt(pod.ResourceVersion, 10, 64) // Fake objects often have none.
	row, err := t.table.NewRow(raw, countedEncoding{raw, &t.Decoded}, revision)
	if err != nil {
		panic(err)
	}
	return row
}

// Install makes the table the pod informer of a factory that has none yet.
func (t *Table) Install(factory informers.SharedInformerFactory) {
	factory.InformerFor(&corev1.Pod{}, func(client kubernetes.Interface, _ time.Duration) cache.SharedIndexInformer {
		rows := coreinformers.NewPodInformer(client, "", 0, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
		_ = rows.SetTransform(func(object any) (any, error) { // It fails only after the start.
			if pod, ok := object.(*corev1.Pod); ok {
				return t.Row(pod), nil
			}
			return object, nil
		})
		return podtable.Pods(rows)
	})
}
