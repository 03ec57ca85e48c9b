package sampler

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/procfs"

	"backhand/gossip/gossiptest/lab"
)

// listMounts returns a function that reads text as /proc/self/mountinfo.
func listMounts(t testing.TB, text string) func() ([]*procfs.MountInfo, error) {
	dir := t.TempDir()
	err := errors.Join(os.Mkdir(dir+"/self", 0o700), os.WriteFile(dir+"/self/mountinfo", []byte(text), 0o600))
	proc, openErr := procfs.NewFS(dir)
	if err != nil || openErr != nil {
		t.Fatal(err, openErr)
	}
	return proc.GetMounts
}

// statByName gives each mount a size by its source, and more use the longer its path is.
func statByName(m *procfs.MountInfo) (Disk, bool) {
	if strings.HasPrefix(m.MountPoint, "/denied") {
		return Disk{Path: m.MountPoint, IsDenied: true}, false
	}
	size := uint64(1000 + len(m.Source))
	return Disk{Path: m.MountPoint, Bytes: Space{Size: size, Free: size / uint64(len(m.MountPoint)+1)}}, true
}

func listPaths(disks []Disk) string {
	var paths []string
	for _, d := range disks {
		paths = append(paths, d.Path)
	}
	slices.Sort(paths)
	return strings.Join(paths, " ")
}

const hardenedMounts = `1 0 8:1 / / ro,relatime shared:1 - ext4 /dev/sda1 rw
2 1 0:5 / /proc rw - proc proc rw
3 1 0:6 / /run ro - tmpfs tmpfs rw
4 1 8:2 /tmp/systemd-private-1/tmp /tmp rw - xfs /dev/sda2 rw
5 1 8:2 / /var ro - xfs /dev/sda2 rw
6 1 7:0 / /snap/core/1 ro - squashfs /dev/loop0 ro
7 1 11:0 / /media/cd ro - iso9660 /dev/sr0 ro
8 1 7:1 / /mnt/image ro - ext4 /dev/loop1 ro
9 1 0:40 / /mnt/nfs ro - nfs4 nas:/export rw
10 1 0:41 / /mnt/smb rw - cifs //nas/share rw
11 1 0:42 / /mnt/ssh rw - fuse.sshfs nas: rw
12 5 0:43 / /var/lib/docker/overlay2/1/merged rw - overlay overlay rw
13 1 0:44 /@home /home ro - btrfs /dev/sdb rw
14 1 0:44 /@snapshots /.snapshots ro - btrfs /dev/sdb rw
15 1 8:33 / /denied ro - ext4 /dev/sdc1 rw
16 1 8:33 /www /srv/www ro - ext4 /dev/sdc1 rw
`

func TestLocalDisksAreFoundOnce(t *testing.T) {
	for _, c := range []struct{ name, mounts, want string }{
		{"the hardened unit", hardenedMounts, "/ /home /srv/www /var"},
		{"a container", `1 0 0:50 / / rw - overlay overlay rw
2 1 8:1 /volumes/1 /same rw - ext4 samesiz rw
3 1 8:2 /volumes/2 /data rw - ext4 /dev/sda2 rw
`, "/ /data"},
		{"a container in a directory", "1 0 8:1 /machines/www / rw - ext4 a rw\n2 1 8:1 /a /data rw - ext4 a rw\n", "/"},
		{"a root on the network", "1 0 0:20 / / rw - nfs nas:/root rw\n", ""},
		{"two pools", `1 0 0:20 / / rw - zfs rpool/ROOT rw
2 1 0:21 / /var/log rw - zfs rpool/log rw
3 1 0:22 / /tank rw - zfs tank rw
`, "/tank /var/log"},
		{"private directories", `1 0 8:1 / /denied/disk rw - ext4 a rw
2 1 0:21 / /denied/1 rw - zfs tank/1 rw
3 1 0:22 / /tank/public rw - zfs tank rw
4 1 0:23 / /denied/dataset rw - zfs tank/2 rw
`, "/denied/disk /tank/public"},
	} {
		disks, err := new(diskMeter).measure(t.Context(), listMounts(t, c.mounts), statByName)
		if got := listPaths(disks); got != c.want || err != nil {
			t.Errorf("%s: got %q, %v, want %q", c.name, got, err, c.want)
		}
	}
}

func TestHangingDiskDelaysNothing(t *testing.T) {
	list := listMounts(t, hardenedMounts)
	synctest.Test(t, func(t *testing.T) {
		var m diskMeter
		want, _ := m.measure(t.Context(), list, statByName)
		var hanging atomic.Int32
		release := make(chan struct{})
		hang := func(mount *procfs.MountInfo) (Disk, bool) {
			if mount.MountPoint == "/var" {
				hanging.Add(1)
				<-release
			}
			return statByName(mount)
		}
		for i := range 20 {
			start := time.Now()
			got, _ := m.measure(t.Context(), list, hang)
			if took := time.Since(start); !slices.Equal(got, want) || took > diskTimeout || (i > 0 && took > 0) {
				t.Fatalf("measurement %d took %v, and gave %v, want %v", i, took, got, want)
			}
			time.Sleep(time.Minute)
		}
		if n := hanging.Load(); n != 1 {
			t.Errorf("%d calls hang, want 1", n)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		start := time.Now()
		_, _ = new(diskMeter).measure(ctx, list, hang)
		if took := time.Since(start); took > time.Millisecond {
			t.Errorf("a shutdown waits for %v", took)
		}

		close(release)
		synctest.Wait()
		if got, _ := m.measure(t.Context(), list, func(*procfs.MountInfo) (Disk, bool) { return Disk{}, false }); got != nil {
			t.Errorf("after all disks are gone, got %v", got)
		}
	})
}

func FuzzMounts(f *testing.F) {
	f.Add(hardenedMounts)
	f.Add(`1 0 8:1 / /a\040b\134\9 rw - zfs / rw`)
	escape := strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`)
	f.Fuzz(func(t *testing.T, text string) {
		if got := unescapeMountPoint(escape.Replace(text)); got != text {
			t.Errorf("%q is unescaped to %q", text, got)
		}
		disks, _ := new(diskMeter).measure(t.Context(), listMounts(t, text), statByName)
		if len(disks) > strings.Count(text, " - ") {
			t.Errorf("got %v", disks)
		}
	})
}

func BenchmarkDisks(b *testing.B) {
	h, _ := NewHost(ProcRoot, CgroupRoot)
	for i := 0; b.Loop(); i++ {
		if i%10 == 0 { // as often as in an agent
			h.diskMeter.listedAt = time.Time{}
		}
		_, _ = h.Disks(b.Context())
	}
}

// realMounts runs in a mount namespace of its own, and ends by running its arguments.
const realMounts = `
mount -t tmpfs tmpfs "$DISKS"
cd "$DISKS"
disk() { truncate -s 16M "$1.img"; mkfs.ext4 -q -N 64 "$1.img"; mkdir "$1"; mount -o "loop,$2" "$1.img" "$1"; }
disk 'full disk' rw
cat /dev/zero >'full disk/log' || true
mkdir bind-of-full-disk
mount --bind 'full disk' bind-of-full-disk
mount -o remount,bind,ro 'full disk' # as ProtectSystem=strict does
disk inodes rw
touch inodes/{1..64} || true
disk image ro
disk covered rw
mount -t tmpfs tmpfs covered
disk removed rw
exec "$@"
`

func TestRealDisks(t *testing.T) {
	lab.Need(t, "root")
	dir := os.Getenv("DISKS")
	if dir == "" {
		cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "bash", "-ec", realMounts, "-", os.Args[0], "-test.run=^TestRealDisks$")
		cmd.Env = append(os.Environ(), "DISKS="+t.TempDir())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	h, _ := NewHost(ProcRoot, CgroupRoot)
	measure := func(want string) map[string]Disk {
		disks, err := h.Disks(t.Context())
		disks = slices.DeleteFunc(disks, func(d Disk) bool { return !strings.HasPrefix(d.Path, dir) })
		if got := strings.ReplaceAll(listPaths(disks), dir+"/", ""); got != want || err != nil {
			t.Fatalf("got %q, %v, want %q", got, err, want)
		}
		byName := map[string]Disk{}
		for _, d := range disks {
			byName[filepath.Base(d.Path)] = d
		}
		return byName
	}
	disks := measure("full disk inodes removed")
	full, inodes, empty := disks["full disk"], disks["inodes"], disks["removed"]
	if full.Used() != 1 || full.Inodes.Free == 0 || inodes.Used() != 1 || inodes.Bytes.Free == 0 ||
		empty.Used() > 0.2 || empty.Bytes.Reserved == 0 {
		t.Errorf("got %+v", disks)
	}
	if out, err := exec.CommandContext(t.Context(), "umount", dir+"/removed").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	measure("full disk inodes")
}
