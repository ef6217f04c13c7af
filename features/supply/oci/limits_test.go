package oci

import (
	"io"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
	"github.com/tripod-cluster/tripod/internal/testsupport/testzstd"
)

func repeatElement(element string, n int) string { return strings.Repeat(element+",", n-1) + element }

func TestRead_RefusesInputPastALimit(t *testing.T) {
	million, padding := repeatElement("{}", 1_000_000), strings.Repeat(" ", LargestManifest)
	for name, c := range map[string]struct {
		index, blob, want string
		maxMiB            uint64
	}{
		"manifest size":          {indexOf(sampleEntry), sampleManifest + padding, "larger than 4 MiB", 1},
		"manifest elements":      {indexOf(sampleEntry), indexOf(million), "too complex", 24},
		"manifest nesting":       {indexOf(sampleEntry), strings.Repeat("[", 101), "too complex", 1},
		"index elements":         {indexOf(million), "", "too complex", 24},
		"configuration elements": {"[" + sampleDockerEntry + "]", `{"history":[` + million + `]}`, "too complex", 24},
		"names":                  {indexOf(repeatElement(sampleEntry, 10_001)), "", "10000 image names", 256},
		"docker names":           {`[{"RepoTags":[` + repeatElement(`"a"`, 10_001) + `]}]`, "", "10000 image names", 4},
		"docker layers":          {`[{"RepoTags":["a"],"Layers":[` + repeatElement(`"L"`, 20_001) + `]}]`, "", "20000 layers", 8},
		"name length":            {`[{"RepoTags":["` + strings.Repeat("a", 1025) + `"]}]`, "", "longer than 1024", 1},
		"attachments":            {indexOf(repeatElement(sampleEntry+`,{"digest":"$B"}`, 320)), sampleManifest, "100000 signatures", 128},
	} {
		t.Run(name, func(t *testing.T) {
			tree := buildArchive(c.index, c.blob, sampleReferrer)
			testalloc.WantRefusal(t, c.want, c.maxMiB, func() error { _, err := readWithAttachments(tree); return err })
		})
	}
}

func TestAttachments_RefusesTooMuchMetadata(t *testing.T) {
	tree := buildArchive(indexOf(repeatElement(`{"digest":"$A"}`, 10_000)), strings.Repeat("[", LargestManifest), "")
	testalloc.WantRefusal(t, "more than 128 MiB", 768, func() error { _, err := Attachments(tree, nil); return err })
}

func TestParse_DoesNotCountPunctuationInStrings(t *testing.T) {
	text := `{"schemaVersion":2,"manifests":[],"annotations":{"a":"\\","b":"\"` + strings.Repeat("[,", 200_000) + `"}}`
	if _, err := Parse([]byte(text)); err != nil {
		t.Errorf("got %v, want no error", err)
	}
}

type countingReaderAt struct {
	io.ReaderAt
	reads int
}

func (c *countingReaderAt) ReadAt(p []byte, offset int64) (int, error) {
	c.reads++
	return c.ReaderAt.ReadAt(p, offset)
}

func TestRead_VerifiesASharedDockerLayerOnce(t *testing.T) {
	tree := buildArchive("["+repeatElement(sampleDockerEntry, 10)+"]", sampleConfig, "")
	layer := &countingReaderAt{ReaderAt: tree["L"]}
	tree["L"] = archive.File{ReaderAt: layer, Size: tree["L"].Size}
	if images, err := Read(tree); len(images) != 10 || layer.reads != 1 {
		t.Errorf("got %d images and error %v after %d reads, want 10 images after 1 read", len(images), err, layer.reads)
	}
}

func TestRead_CompressedLayersShareOneLimit(t *testing.T) {
	layer := testzstd.Zeros(nil, 40<<20)
	plain, err := archive.Decompressed(archive.Bytes(layer))
	if err != nil {
		t.Fatal(err)
	}
	diffID, err := digest.FromReader(plain)
	if err != nil {
		t.Fatal(err)
	}
	tree := archive.Tree{
		"manifest.json": archive.Bytes([]byte(`[{"RepoTags":["a:1"],"Config":"config","Layers":["first","second"]}]`)),
		"config":        archive.Bytes([]byte(`{"rootfs":{"diff_ids":[` + repeatElement(`"`+diffID.String()+`"`, 2) + `]}}`)),
		"first":         archive.Bytes(layer),
		"second":        archive.Bytes(layer),
	}
	testalloc.WantRefusal(t, "second: it expands", 8, func() error { _, err := Read(tree); return err })
}
