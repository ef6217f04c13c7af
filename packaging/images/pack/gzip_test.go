package main

import (
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"
)

func TestWriteLayerBlob_GzipKeepsDiffID(t *testing.T) {
	var blob bytes.Buffer
	mediaType, diffID, err := writeLayerBlob(&blob, recipe{Binary: "main.go", Entrypoint: []string{"/a"}, Gzip: true})
	if err != nil {
		t.Fatal(err)
	}
	decompressor, err := gzip.NewReader(&blob)
	if err != nil {
		t.Fatal(err)
	}
	layer, err := io.ReadAll(decompressor)
	if err != nil || diffID != digest(layer) || !strings.HasSuffix(mediaType, ".tar+gzip") {
		t.Errorf("got %s, %s, %v; want a gzip layer with the diff ID %s", mediaType, diffID, err, digest(layer))
	}
}
