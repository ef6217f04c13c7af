package transfer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const mib = 1 << 20

type partition struct {
	startMiB, sizeMiB int64
	// mkfs is the command that formats it, or "".
	mkfs string
}

// detectIn makes an image with an MBR, and detects its sector size.
func detectIn(t *testing.T, sectorBytes, volumeMiB int64, partitions []partition) (int, error) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", args, err, out)
		}
	}
	dir := t.TempDir()
	image, part := filepath.Join(dir, "image"), filepath.Join(dir, "partition")
	mbr := append(make([]byte, 510), 0x55, 0xaa)
	for i, p := range partitions {
		entry := mbr[446+16*i:]
		entry[4] = 0x83
		binary.LittleEndian.PutUint32(entry[8:], uint32(p.startMiB*mib/sectorBytes))
		binary.LittleEndian.PutUint32(entry[12:], uint32(p.sizeMiB*mib/sectorBytes))
	}
	check(os.WriteFile(image, mbr, 0o600))
	check(os.Truncate(image, volumeMiB*mib))
	for _, p := range partitions {
		if p.mkfs == "" {
			continue
		}
		run("truncate", fmt.Sprintf("--size=%dM", p.sizeMiB), part)
		run(append(strings.Fields(p.mkfs), part)...)
		run("dd", "if="+part, "of="+image, "bs=1M", fmt.Sprint("seek=", p.startMiB), "conv=notrunc,sparse")
		check(os.Remove(part))
	}
	return detectSectorBytes(volumeMiB*mib, func(w io.Writer) error {
		file, err := os.Open(image)
		check(err)
		defer file.Close()
		_, err = io.Copy(w, file)
		return err
	})
}

func TestDetectSectorBytes_FromAnMBR(t *testing.T) {
	prerequisite.Programs(t, "mkfs.ext4", "mkfs.xfs", "mkfs.btrfs")
	for _, c := range []struct {
		name              string
		sector, volumeMiB int64
		partitions        []partition
		want              int
		wantErr           error
	}{
		{name: "no partition", sector: 4096, volumeMiB: 8},
		{name: "too large for large sectors", sector: 512, volumeMiB: 8, partitions: []partition{{startMiB: 1, sizeMiB: 7}}, want: 512},
		{name: "xfs", sector: 4096, volumeMiB: 301, partitions: []partition{{startMiB: 1, sizeMiB: 300, mkfs: "mkfs.xfs -q"}}, want: 4096},
		{name: "btrfs", sector: 512, volumeMiB: 1024, partitions: []partition{{startMiB: 1, sizeMiB: 120, mkfs: "mkfs.btrfs -q"}}, want: 512},
		{name: "unformatted", sector: 4096, volumeMiB: 8, partitions: []partition{{startMiB: 1, sizeMiB: 7}}, wantErr: errSectorSizeUnknown},
		{
			name: "a file system that fits either partition", sector: 512, volumeMiB: 128, wantErr: errSectorSizeUnknown,
			partitions: []partition{{startMiB: 1, sizeMiB: 7}, {startMiB: 8, sizeMiB: 4, mkfs: "mkfs.ext4 -q"}},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got, err := detectIn(t, c.sector, c.volumeMiB, c.partitions); got != c.want || !errors.Is(err, c.wantErr) {
				t.Errorf("got %d and error %v, want %d and %v", got, err, c.want, c.wantErr)
			}
		})
	}
}

func TestProperty_SectorSizeOfAnMBRIsRightOrRefused(t *testing.T) {
	prerequisite.Programs(t, "mkfs.ext4", "mkswap")
	property.Check(t, 30, func(rt *rapid.T) {
		sectorBytes := rapid.SampledFrom([]int64{512, 4096}).Draw(rt, "sector size")
		var partitions []partition
		end, allFormatted := int64(1), true
		for range rapid.IntRange(1, 3).Draw(rt, "partitions") {
			p := partition{
				startMiB: end + rapid.Int64Range(0, 1).Draw(rt, "gap"), sizeMiB: rapid.SampledFrom([]int64{7, 2, 6}).Draw(rt, "size"),
				mkfs: rapid.SampledFrom([]string{"mkfs.ext4 -q", "", "mkswap"}).Draw(rt, "mkfs"),
			}
			partitions, end, allFormatted = append(partitions, p), p.startMiB+p.sizeMiB, allFormatted && p.mkfs != ""
		}
		got, err := detectIn(t, sectorBytes, end*rapid.SampledFrom([]int64{8, 1, 2}).Draw(rt, "volume factor"), partitions)
		if errors.Is(err, errSectorSizeUnknown) && !allFormatted {
			return
		}
		if err != nil || int64(got) != sectorBytes {
			rt.Fatalf("got %d and error %v, want %d", got, err, sectorBytes)
		}
	})
}
