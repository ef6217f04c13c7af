package main

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	jobTestName      = "[sig-apps] Job should delete pods when suspended"
	obsoleteTestName = "[sig-apps] Job of an older Kubernetes"
	storageTestName  = "[sig-storage] PersistentVolumes should bind"
	windowsTestName  = "[sig-windows] Density of pods"
)

func TestRecord_MergesRun(t *testing.T) {
	path := filepath.Join(t.TempDir(), recordFile)
	r, err := readRecord(path)
	if err != nil || len(r) != 0 {
		t.Fatalf("without a file: %v, %v", r, err)
	}
	all := []string{secrets, jobTestName, storageTestName, windowsTestName}
	run := newRecords([]string{jobTestName, storageTestName, secrets})
	run.put(1, result{Name: storageTestName, State: failed}, result{Name: secrets, State: failed})
	r = stateByTestName{jobTestName: passed, obsoleteTestName: failed}.merge(all, run)
	want := stateByTestName{secrets: inConformance, jobTestName: passed, storageTestName: failed}
	if !maps.Equal(r, want) {
		t.Errorf("got %v, want %v: what did not run keeps its state, what upstream dropped is gone", r, want)
	}
	if err := r.write(path); err != nil {
		t.Fatal(err)
	}
	if got, err := readRecord(path); err != nil || !maps.Equal(got, want) {
		t.Errorf("read %v, %v, wrote %v", got, err, want)
	}
	if _, err := parseRecord(strings.NewReader("well " + jobTestName)); err == nil {
		t.Error("got no error for an unknown state")
	}
}

func TestTable_CountsEachTestOnce(t *testing.T) {
	r := stateByTestName{secrets: inConformance, jobTestName: passed, storageTestName: failed, "[sig-storage] x": neverRun, "[sig-storage] CSI [Flaky]": neverRun, "[sig-apps] y": skipped, "[sig-apps] z": failed}
	got := renderResultsTable(r, map[string]string{storageTestName: "there are no disks"})
	for _, want := range []string{
		"| apps | 3 | 0 | 1 | 1 | 1 | 0 |\n| storage | 4 | 1 | 0 | 1 | 0 | 2 |\n| all | 7 | 1 | 1 | 2 | 1 | 2 |\n",
		"| there are no disks | 1 |\n",
		"| not investigated yet | 1 |\n",
		"| the test has not run yet, or the machine was too busy for a reliable result | 1 |\n",
		"| " + exclusionReason("[Flaky]", environment{}) + " | 1 |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the table lacks %q:\n%s", want, got)
		}
	}
}

// The table is generated. This test fails if a record, cause or rule changed without regenerating it.
func TestTable_PageIsUpToDate(t *testing.T) {
	r, err := readRecord(recordFile)
	if err != nil {
		t.Fatal(err)
	}
	causes, err := readExpected(othersList)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join("..", "..", "..", tablePage))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), tableBegin+renderResultsTable(r, causes)+tableEnd) {
		t.Errorf("the table in %s does not match %s; regenerate it with go run ./test/suites/conformance -table", tablePage, recordFile)
	}
	for name := range causes {
		if r[name] != failed {
			t.Errorf("%s lists %s, whose last run is %q in %s", othersList, name, r[name], recordFile)
		}
	}
}
