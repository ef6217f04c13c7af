package podtable

import "k8s.io/client-go/tools/cache"

// convertingIndexer is the indexer of a convertingInformer. It converts results after the indexer's lock is released.
type convertingIndexer[Cached, Presented any] struct {
	cache.Indexer
	informer *convertingInformer[Cached, Presented]
}

func convertIndexers[From, To any](indexers cache.Indexers, f func(From) To) cache.Indexers {
	converted := make(cache.Indexers, len(indexers))
	for name, values := range indexers {
		converted[name] = func(item any) ([]string, error) { return values(convert(item, f)) }
	}
	return converted
}

func convertAll[From, To any](items []any, f func(From) To) []any {
	converted := make([]any, len(items))
	for i, item := range items {
		converted[i] = convert(item, f)
	}
	return converted
}

func (x convertingIndexer[C, P]) List() []any {
	return convertAll(x.Indexer.List(), x.informer.toPresented)
}

func (x convertingIndexer[C, P]) Get(example any) (any, bool, error) {
	item, exists, err := x.Indexer.Get(example)
	return x.informer.present(item), exists, err
}

func (x convertingIndexer[C, P]) GetByKey(key string) (any, bool, error) {
	item, exists, err := x.Indexer.GetByKey(key)
	return x.informer.present(item), exists, err
}

func (x convertingIndexer[C, P]) Index(name string, example any) ([]any, error) {
	items, err := x.Indexer.Index(name, convert(example, x.informer.toCached))
	return convertAll(items, x.informer.toPresented), err
}

func (x convertingIndexer[C, P]) ByIndex(name, value string) ([]any, error) {
	items, err := x.Indexer.ByIndex(name, value)
	return convertAll(items, x.informer.toPresented), err
}

func (x convertingIndexer[C, P]) GetIndexers() cache.Indexers {
	return convertIndexers(x.Indexer.GetIndexers(), x.informer.toCached)
}

func (x convertingIndexer[C, P]) AddIndexers(indexers cache.Indexers) error {
	return x.Indexer.AddIndexers(convertIndexers(indexers, x.informer.toPresented))
}

func (x convertingIndexer[C, P]) Add(item any) error {
	return x.Indexer.Add(convert(item, x.informer.toCached))
}

func (x convertingIndexer[C, P]) Update(item any) error {
	return x.Indexer.Update(convert(item, x.informer.toCached))
}

func (x convertingIndexer[C, P]) Replace(items []any, resourceVersion string) error {
	return x.Indexer.Replace(convertAll(items, x.informer.toCached), resourceVersion)
}
