package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func openSupply(dir string, s *store.Store) (*supply.Replicator, error) {
	shelf, err := supply.OpenBlobStore(filepath.Join(dir, "blobs"), 1<<20)
	return &supply.Replicator{Name: "first", Shelf: shelf, Records: records.Store{Local: s, Proposer: store.NewLocal(s)},
		Log: slog.New(slog.DiscardHandler), Others: func() ([]supply.Peer, bool) { return nil, true }}, err
}

// writeSupply adds a package and two images under one tag. It leaves the blobs, and a snapshot with the catalog.
func writeSupply(ctx context.Context, dir string) error {
	s := store.New(store.Options{})
	k, err := openSupply(dir, s)
	if err != nil {
		return err
	}
	add := func(item supply.Item, blobs ...string) error {
		item.Root, item.Blobs = digest.FromString(blobs[0]), map[digest.Digest]int64{}
		for _, b := range blobs {
			if err := k.Shelf.Put(digest.FromString(b), strings.NewReader(b)); err != nil {
				return err
			}
			item.Blobs[digest.FromString(b)] = int64(len(b))
		}
		return k.Add(ctx, item)
	}
	if err := errors.Join(
		add(supply.Item{Name: "shop_1_all", Control: "Package: shop\nVersion: 1\nArchitecture: all\n"}, "a package"),
		add(supply.Item{Name: "shop.example/shop:1"}, "the first manifest", "a layer"),
		add(supply.Item{Name: "shop.example/shop:1"}, "the second manifest", "a layer"),
	); err != nil {
		return err
	}
	snapshot := s.Snapshot()
	defer snapshot.Close()
	return etcddb.Write(filepath.Join(dir, "snapshot.db"), snapshot, etcddb.Origin{Program: "released"})
}

// describeSupply lists the catalog, and reads every blob of each item.
func describeSupply(ctx context.Context, dir string, w io.Writer) error {
	s, _, err := etcddb.Read(filepath.Join(dir, "snapshot.db"), etcddb.Options{})
	if err != nil {
		return err
	}
	k, err := openSupply(dir, s)
	if err != nil {
		return err
	}
	catalog, err := k.Catalog()
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(catalog.Items)) {
		item := catalog.Items[name]
		printLine(w, "item %s: serial %d, root %s, control %q", item.Name, item.Serial, item.Root, string(item.Control))
		for _, d := range slices.Sorted(maps.Keys(item.Blobs)) {
			blob, err := k.Open(ctx, d)
			if err != nil {
				return err
			}
			content, err := io.ReadAll(blob)
			if err := errors.Join(err, blob.Close()); err != nil {
				return err
			}
			printLine(w, "  blob of %d bytes: %q", item.Blobs[d], content)
		}
	}
	return nil
}
