package application

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	chartarchive "helm.sh/helm/v4/pkg/chart/loader/archive"
	releaseutil "helm.sh/helm/v4/pkg/release/v1/util"
	"sigs.k8s.io/kustomize/kyaml/filesys"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// Helm and Kustomize decode YAML without limits, so their input is checked first.

const maxSubchartDepth = 10

// chartMetadataFiles are the files that Helm decodes when it loads a chart.
var chartMetadataFiles = []string{"Chart.yaml", "Chart.lock", "values.yaml", "requirements.yaml", "requirements.lock"}

var (
	// chartLimits bounds the files of a chart's archive and of all archives in it, together.
	chartLimits = inputlimit.Limits{Bytes: 256 << 20, NextStep: "remove the files that the chart does not need"}

	errSubchartsTooDeep = fmt.Errorf("%w: its subcharts are nested more than %d levels deep", inputlimit.ErrExceeded, maxSubchartDepth)
)

// checkChartLimits checks a chart's directory or archive, with its subcharts. It leaves all other errors to Helm.
func checkChartLimits(source string) error {
	err := new(chartChecker).checkPath(source, 0)
	if errors.Is(err, inputlimit.ErrExceeded) {
		return err
	}
	return nil
}

type chartChecker struct{ unpackedBytes int64 }

func (c *chartChecker) checkPath(source string, depth int) error {
	if depth > maxSubchartDepth {
		return errSubchartsTooDeep
	}
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		packed, err := chartLimits.ReadFile(source)
		if err != nil {
			return err
		}
		return c.checkArchive(filepath.Base(source), bytes.NewReader(packed), depth)
	}
	for _, name := range chartMetadataFiles {
		if err := inputlimit.File.CheckYAMLFile(filepath.Join(source, name)); errors.Is(err, inputlimit.ErrExceeded) {
			return err
		}
	}
	subcharts, err := os.ReadDir(filepath.Join(source, "charts"))
	if err != nil {
		return err
	}
	for _, subchart := range subcharts {
		if err := c.checkPath(filepath.Join(source, "charts", subchart.Name()), depth+1); errors.Is(err, inputlimit.ErrExceeded) {
			return err
		}
	}
	return nil
}

func (c *chartChecker) checkArchive(name string, packed io.Reader, depth int) error {
	if depth > maxSubchartDepth {
		return errSubchartsTooDeep
	}
	files, err := chartarchive.LoadArchiveFiles(packed)
	if err != nil {
		return err
	}
	for _, file := range files {
		c.unpackedBytes += int64(len(file.Data))
		if err := chartLimits.CheckSize(c.unpackedBytes); err != nil {
			return fmt.Errorf("unpack %s: %w", name, err)
		}
		if err := c.checkPackedFile(name+"/"+file.Name, file, depth); errors.Is(err, inputlimit.ErrExceeded) {
			return err
		}
	}
	return nil
}

func (c *chartChecker) checkPackedFile(name string, file *chartarchive.BufferedFile, depth int) error {
	if path.Ext(file.Name) == ".tgz" && path.Base(path.Dir(file.Name)) == "charts" {
		return c.checkArchive(name, bytes.NewReader(file.Data), depth+1)
	}
	if !slices.Contains(chartMetadataFiles, path.Base(file.Name)) {
		return nil
	}
	if err := inputlimit.File.CheckYAML(file.Data); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// checkRenderedLimits checks the output of a chart's templates, split into documents as Helm splits it.
func checkRenderedLimits(files map[string]string) error {
	var counter inputlimit.Counter
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for _, document := range releaseutil.SplitManifests(files[name]) {
			if err := counter.AddYAML(inputlimit.Manifests, []byte(document)); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return nil
}

// limitedFileSystem is the disk as Kustomize sees it. Its files need not be YAML, because a generator can read any.
type limitedFileSystem struct{ filesys.FileSystem }

func (limitedFileSystem) ReadFile(path string) ([]byte, error) {
	text, err := inputlimit.Manifests.ReadFile(path)
	if err != nil || !inputlimit.MayHaveAliases(text) {
		return text, err
	}
	if err := inputlimit.Manifests.CheckYAML(text); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}
