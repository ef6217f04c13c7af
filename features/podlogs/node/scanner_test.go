package node

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_ScannerFindsWhatASimpleSearchFinds(t *testing.T) {
	texts := rapid.Map(rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", " ", "P", "2020", "stdout P ", strings.Repeat("c", 70)}), 0, 5),
		func(words []string) string { return strings.Join(words, "") })
	property.Check(t, 2000, func(t *rapid.T) {
		grep := rapid.SampledFrom([]string{"", "a", "ab", "aba", "ca", "2020", "stdout", "P "}).Draw(t, "grep")
		from := epoch.Add(time.Duration(rapid.IntRange(0, 20).Draw(t, "from")) * time.Second)
		window := podlogs.Window{From: from.UnixNano(), To: from.Add(time.Duration(rapid.IntRange(0, 30).Draw(t, "length")) * time.Second).UnixNano()}
		files, open, began := []string{""}, map[string]string{}, map[string]int64{}
		var got, want []string
		end := func(stream string) {
			if at, isOpen := began[stream]; isOpen && window.Has(at) && strings.Contains(open[stream], grep) {
				want = append(want, fmt.Sprint(at, stream, open[stream]))
			}
			delete(open, stream)
			delete(began, stream)
		}
		for i := range rapid.IntRange(0, 30).Draw(t, "entries") {
			stream, tag := rapid.SampledFrom([]string{"stdout", "stderr"}).Draw(t, "stream"), rapid.SampledFrom([]string{"F", "F", "P"}).Draw(t, "tag")
			text, after := texts.Draw(t, "text"), time.Duration(i)*time.Second
			if rapid.IntRange(0, 9).Draw(t, "rotation") == 0 {
				files = append(files, "")
			}
			files[len(files)-1] += entry(after, stream+" "+tag+" "+text)
			if _, isOpen := began[stream]; !isOpen {
				began[stream] = epoch.Add(after).UnixNano()
			}
			if open[stream] += text; tag == "F" {
				end(stream)
			}
		}
		end("stdout")
		end("stderr")
		s := scanner{
			buffer: make([]byte, rapid.IntRange(64, 600).Draw(t, "buffer")), grep: []byte(grep), window: func() podlogs.Window { return window },
			emit: func(l *line) { got = append(got, fmt.Sprint(l.time, string(l.stream), string(l.text))) },
		}
		for _, file := range files {
			if err := s.scan(t.Context(), strings.NewReader(file), true); err != nil {
				t.Fatal(err)
			}
		}
		s.finish(true)
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}

func TestScanner_CutsALongLineButSearchesAllOfIt(t *testing.T) {
	log := "torn\x00\n" + strings.Repeat(entry(0, "stdout P "+strings.Repeat("x", 16<<10)), 64) + entry(1, "stdout F needle") + "2020-01-01T00:00:01Z stdout F needle in progress"
	var got []line
	s := scanner{
		buffer: make([]byte, bufferBytes), grep: []byte("needle"), emit: func(l *line) { got = append(got, *l) },
		window: func() podlogs.Window { return podlogs.Window{To: math.MaxInt64} },
	}
	must(t, s.scan(t.Context(), strings.NewReader(log), false))
	s.finish(false)
	if len(got) != 1 || !got[0].truncated || len(got[0].text) != podlogsapi.MaxTextBytes {
		t.Errorf("got %d lines, want one that is cut at the limit", len(got))
	}
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkSearch searches 100 MiB.
func BenchmarkSearch(b *testing.B) {
	a := openTestArchive(b)
	a.Observe(web, nil)
	identifyWeb(b, a)
	for file, i := 0, 0; file < 10; file++ {
		var content strings.Builder
		for ; content.Len() < 10<<20; i++ {
			content.WriteString(entry(time.Duration(i)*time.Millisecond+1, fmt.Sprintf("stdout F level=info msg=\"POST /api/orders/%d\" status=200 took=%dms", i, i%97)))
		}
		writeLog(b, a, fmt.Sprintf("0.log.20200101-00000%d", file), content.String())
	}
	for name, q := range map[string]podlogsapi.Query{"grep": {Grep: "status=503"}, "tail": {Tail: 20}, "first page": {}, "newest page": {Newest: true}} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(100 << 20)
			b.ReportAllocs()
			began := cpuTime(b)
			for b.Loop() {
				find(b, a, "ns1", q)
			}
			b.ReportMetric((cpuTime(b)-began).Seconds()*1000/float64(b.N), "cpu-ms/op")
		})
	}
}
