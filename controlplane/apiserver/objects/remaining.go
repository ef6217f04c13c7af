package objects

import (
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// maxPageEnds is how many of the latest pages a resource remembers.
const maxPageEnds = 256

// pagedList identifies the keys that the pages of one list are taken from.
type pagedList struct {
	restoreCount uint64 // after a restore, a revision can stand for another state
	rev          int64
	prefix       string
}

// pageEnd says how many keys a list has from nextKey on.
type pageEnd struct {
	list      pagedList
	nextKey   string
	remaining int64
}

// pageEnds remembers the remainingItemCount of recent pages, so that the next page need not count all remaining keys
// again. The count is not in the continue token, so tokens stay identical to upstream's and work on any peer.
type pageEnds struct {
	mu     sync.Mutex
	recent []pageEnd
}

func (p *pageEnds) add(e pageEnd) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent = append(p.recent[max(len(p.recent)+1-maxPageEnds, 0):], e)
}

// nearest returns the last known page end of list that is not after key.
func (p *pageEnds) nearest(list pagedList, key string) (best pageEnd, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.recent {
		if e.list == list && e.nextKey <= key && e.nextKey > best.nextKey {
			best, found = e, true
		}
	}
	return best, found
}

// countFrom returns the number of keys of list from nextKey on, and remembers it. Over all pages of a list, a peer
// counts each key at most twice, even if other peers serve some of the pages.
func (p *pageEnds) countFrom(list pagedList, nextKey string, countKeys func(from, to string) (int64, error)) (int64, error) {
	end := pageEnd{list: list, nextKey: nextKey}
	var err error
	if earlier, known := p.nearest(list, nextKey); known {
		var passed int64
		passed, err = countKeys(earlier.nextKey, nextKey)
		end.remaining = earlier.remaining - passed
	} else {
		end.remaining, err = countKeys(nextKey, clientv3.GetPrefixRangeEnd(list.prefix))
	}
	if err == nil {
		p.add(end)
	}
	return end.remaining, err
}

// countRemaining returns the number of keys after a page that has no selector.
func (s *rangeScan) countRemaining(page []*version) (int64, error) {
	list, nextKey := pagedList{s.restoreCount, s.rev, s.keys.key}, page[len(page)-1].stored.Key()+"\x00"
	if s.keyCount < 0 {
		return s.r.pageEnds.countFrom(list, nextKey, s.countKeys)
	}
	remaining := s.keyCount - int64(len(page))
	s.r.pageEnds.add(pageEnd{list: list, nextKey: nextKey, remaining: remaining})
	return remaining, nil
}

func (s *rangeScan) countKeys(from, to string) (int64, error) {
	resp, err := s.snapshot.Range(&pb.RangeRequest{Key: []byte(from), RangeEnd: []byte(to), Revision: s.rev, CountOnly: true})
	return resp.GetCount(), err
}
