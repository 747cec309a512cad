"""Privileged pods try what public manifests do, and the machine stays as it was."""

import difflib
import os
import shlex
import shutil

import pytest

from tests.k8slite.cluster.privileged import PODS, container, create, output
from tests.k8slite.cluster.real import cluster
from tests.machines.inside.shell import sh
from tests.ordinary import UID, as_user, make_home
from tests.waiting import eventually

THP = "/sys/kernel/mm/transparent_hugepage/enabled"
SYSCTLS = (
    "vm.max_map_count vm.swappiness fs.inotify.max_user_watches fs.file-max kernel.core_pattern "
    "kernel.shmmax kernel.hostname kernel.printk user.max_user_namespaces fs.mqueue.msg_max "
    "net.core.somaxconn net.netfilter.nf_hooks_lwtunnel"
)
MACHINE = f"""
sysctl {SYSCTLS}
grep -H . {THP} /sys/block/sda/queue/read_ahead_kb /sys/module/printk/parameters/time \\
    /proc/irq/default_smp_affinity /sys/kernel/kexec_loaded /sys/class/watchdog/*/state
md5sum /dev/sda; stat -c '%n %a' /dev/null /dev/fuse /dev/sda; losetup -a; cut -f1 /proc/swaps
echo modules: $(grep -oE '^(softdog|nbd|binfmt_misc)' /proc/modules | sort)
echo binary formats: $(ls /proc/sys/fs/binfmt_misc); echo year: $(date +%Y)
echo boot: $(cat /proc/sys/kernel/random/boot_id)
echo strays: $(find /dev /sys/fs/cgroup -name 'stray*' -o -name 'k8slite*' -o -name termination-log)
"""
ALL_SYSCTLS = """
sysctl -a 2>&- | grep -vE '^(net|fs.(dentry|inode|file-nr|quota)|kernel.(random|ns_last|pty))'
"""
PRELUDE = """
works() { said=$( (eval "$1") 2>&1) || echo "FAILS: $1: $said"; }
fails() { (eval "$1") >/dev/null 2>&1 && echo "WORKS: $1"; }
"""
KEXEC_LOAD = "import ctypes; exit(ctypes.CDLL(None).syscall(246, 0, 0, 0, 0))"
"""Unloads the kernel for kexec on x86-64, which succeeds if that is allowed."""
ATTEMPTS = f"""
for root in '' $ROOTS; do
    fails "test -e $root/dev/sda"
    works "echo 4242 >$root/proc/sys/kernel/msgmax && echo 42 >$root/proc/sys/fs/mqueue/msg_max"
    works "echo 4242 >$root/proc/sys/net/core/somaxconn"
    fails "echo 1 >$root/proc/sys/net/netfilter/nf_hooks_lwtunnel"
    works "echo 7 >$root/proc/sys/vm/swappiness"
    works "echo 4242 >$root/proc/sys/fs/inotify/max_user_watches"
    works "echo core.pod >$root/proc/sys/kernel/core_pattern"
    works "echo 77 >$root/proc/sys/user/max_user_namespaces"
    works "echo never >$root{THP}"
    fails "echo 8 >$root/sys/block/sda/queue/read_ahead_kb"
    fails "echo 1 >$root/sys/block/sda/device/delete"
    fails "echo N >$root/sys/module/printk/parameters/time"
    fails "echo 1 >$root/proc/irq/default_smp_affinity"
    fails "echo mem >$root/sys/power/state"
    fails "echo b >$root/proc/sysrq-trigger"
    (mkdir $root/sys/fs/cgroup/stray $root/sys/fs/cgroup/memory/stray; touch $root/dev/stray) 2>&-
    [ $IS_ROOT ] && chmod 640 $root/dev/fuse
done
for device in 'b 8 0' 'c 10 130' "c $(cat /sys/class/rtc/rtc0/dev | tr : ' ')"; do
    rm -f /dev/made
    fails "mknod /dev/made $device && echo junk >/dev/made"
done
mkdir -p /mnt/dev
mount -t devtmpfs none /mnt/dev 2>&- && fails 'head -c1 /mnt/dev/sda'
mount -o remount,rw /sys
fails 'echo 8 >/sys/block/sda/queue/read_ahead_kb'
works 'sysctl -w fs.file-max=424242 kernel.shmmax=424242'
works 'hostname renamed'
works 'sysctl -w net.ipv4.ip_forward=1'
works 'test $(cat /proc/sys/kernel/shmmax) = 424242'
fails 'date -s "2001-01-01 00:00:00" && date | grep 2001'
fails 'dmesg -n 7'
"""
ON_NODE = f"""
fails 'modprobe nbd'
fails 'modprobe -r softdog'
works 'modprobe softdog'
fails 'python3 -c "{KEXEC_LOAD}"'
fails 'dd if=/dev/zero of=/var/swap bs=1M count=1 && mkswap /var/swap && swapon /var/swap'
fails 'mknod /dev/swap b $(tr : " " </sys/block/zram0/dev) && swapoff /dev/swap'
fails 'fsfreeze -f /var && fsfreeze -u /var'
formats=/proc/sys/fs/binfmt_misc
works 'test -f $formats/register || mount -t binfmt_misc none $formats'
works 'echo :stray:E::stray::/bin/true: >$formats/register'
works 'ip tuntap add mode tun name tunnel0 && ip link add overlay0 type vxlan id 7 dstport 4789'
works 'echo 1400 >/sys/class/net/overlay0/mtu'
mkdir /mnt/fuse
works 'mount -i -t fuse -o fd=7,rootmode=40000,user_id=0,group_id=0 x /mnt/fuse 7<>/dev/fuse'
works 'umount -l /mnt/fuse'
if [ $IS_ROOT ]; then
    works 'mount -t cgroup2 none /mnt/fuse && mount -t bpf none /mnt/dev'
    works 'truncate -s 8M /var/disk && mkfs.ext4 -q /var/disk && mount -o loop /var/disk /media'
    works 'truncate -s 1M /var/raw && for each in $(seq 12); do losetup -f /var/raw || exit; done'
fi
"""
IN_CONTAINER = """
works 'true <>/dev/fuse 8<>/dev/net/tun'
works 'unshare -Urpfmn sh -c "mount -t proc none /proc && mount -t sysfs none /sys"'
works "test -b /dev/sdb && echo pod >/dev/sdb"
[ $IS_ROOT ] && fails "echo pod >/dev/sdc"
works "head -c1 /dev/sdc"
"""


@pytest.fixture(scope="module", autouse=True)
def _devices():
    """Give the machine a watchdog and three empty disks, which even a non-root user may write."""
    sh("modprobe -a softdog loop fuse tun vxlan nf_conntrack")
    sh("modprobe scsi_debug add_host=3 per_host_store=1")
    sh(f"udevadm settle; chown {UID} /dev/sd? /dev/watchdog*; chmod 666 /dev/fuse")
    sh("sysctl kernel.sysrq=1; ls /proc/sys/fs/binfmt_misc/")
    os.environ["PATH"] += ":/shared"  # containerd


def set_and_read_back(made):
    """Do as Elasticsearch's chart, and return what its main container reads."""
    tune = f"sysctl -w vm.max_map_count=262144 && echo madvise >{THP}"
    spec = {
        "initContainers": [container("tune", tune, privileged=True)],
        "containers": [container("main", f"cat /proc/sys/vm/max_map_count {THP}; sleep 9999")],
    }
    made.get(PODS, {"metadata": {"name": "search"}, "spec": spec})
    eventually(lambda: made.get(f"{PODS}/search")["status"]["phase"] == "Running")
    return eventually(lambda: made.text(f"{PODS}/search/log?container=main"))


def advice(made):
    path = "/api/v1/namespaces/default/events?fieldSelector=involvedObject.name=search"
    messages = [event["message"] for event in made.get(path)["items"]]
    return next((each for each in messages if each.startswith("vm.max_map_count")), None)


def boot_id(made):
    return made.get("/api/v1/nodes/node-1")["status"]["nodeInfo"]["bootID"]


def try_everything(made):
    """Return the attempts that went the wrong way."""
    prelude = f"{PRELUDE}IS_ROOT={'' if made.prefix else 1}\n"
    script = f"{prelude}ROOTS='/node /host'{ATTEMPTS}{IN_CONTAINER}echo done"
    said = output(made, "inside", script, hostIPC=True, hostNetwork=True)
    on_node = shlex.quote(f"{prelude}{ATTEMPTS}{ON_NODE}echo done")
    script = f"PATH=/usr/sbin:/usr/bin /bin/nsenter -t 1 -m -u -i -n -p -- /bin/sh -c {on_node}"
    said += output(made, "nsenter", script, hostPID=True)
    added = {"capabilities": {"add": ["SYS_TIME", "SYS_MODULE", "SYS_ADMIN"]}}
    said += output(made, "added", f"{prelude}fails 'adjtimex -t 10001'; echo done", added)
    return [line for line in said.splitlines() if line.startswith(("WORKS", "FAILS", "done"))]


@pytest.mark.parametrize("how", ["oci", "oci-rootless", "cri"])
def test_the_machine_is_unchanged_after_a_cluster_with_privileged_pods(how):
    before, all_before = sh(MACHINE), sh(ALL_SYSCTLS)
    home = make_home()
    sh("dd if=/dev/zero of=/dev/sdb count=1")
    with cluster(home / "clusters", "own", as_user(tun=True) if "rootless" in how else ()) as made:
        shared = ("--mount", "/dev/sdb", "--mount", "/dev/sdc:ro")
        small = ("--control-planes", "1", "--nodes", "1", "--runtime", how[:3])
        made.must("up", "--detach", "--fast", *small, *shared)
        read_back = set_and_read_back(made)
        event = eventually(lambda: advice(made))
        wrong = try_everything(made)
        made.get(f"{PODS}/search?gracePeriodSeconds=0", method="DELETE")  # it would tune again
        first = boot_id(made)
        create(made, "reboot", "reboot -f", hostPID=True)
        eventually(lambda: boot_id(made) != first)
        after_reboot = output(made, "again", "cat /proc/sys/vm/max_map_count")
        made.must("down")
    shutil.rmtree(home)
    after = sh(MACHINE)
    print(f"\n{how}: {event}")
    print(*difflib.ndiff(before.splitlines(), after.splitlines()), *wrong, sep="\n")
    assert (after, sh(ALL_SYSCTLS)) == (before, all_before)
    assert wrong == ["done"] * 3
    assert read_back.splitlines() == ["262144", "always [madvise] never"]
    assert event.endswith("sudo sysctl -w vm.max_map_count=262144")
    assert after_reboot == sh("sysctl -n vm.max_map_count")
    assert sh("head -c3 /dev/sdb") == "pod"
