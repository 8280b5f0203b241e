#!/bin/sh
# Turns the container that runs it into the disk of a virtual machine, with systemd, sshd and cloud-init.
set -e
apt-get update
apt-get install -y --no-install-recommends cloud-init dbus e2fsprogs iproute2 kmod linux-image-cloud-amd64 openssh-server \
    sudo systemd-sysv tiny-initramfs udev
apt-get clean
mkdir /out /tree
mktirfs -o /out/initrd -m no -M no --include-modules=virtio_pci,virtio_blk "$(ls /lib/modules)"
mv /boot/vmlinuz-* /out/vmlinuz
printf '%s\n' '[Match]' 'Type=ether' '[Network]' 'DHCP=ipv4' >/etc/systemd/network/all.network
printf '%s\n' 'datasource_list: [NoCloud]' 'network: {config: disabled}' 'ssh_genkeytypes: [ed25519]' \
    >/etc/cloud/cloud.cfg.d/99-test.cfg
systemctl enable systemd-networkd
systemctl mask getty.target apt-daily.timer apt-daily-upgrade.timer ldconfig.service systemd-networkd-wait-online.service
rm -r /var/lib/apt/lists
cp -a /bin /etc /home /lib /lib64 /root /sbin /usr /var /tree
mkdir /tree/dev /tree/proc /tree/run /tree/sys /tree/tmp
echo '127.0.0.1 localhost runner' >/tree/etc/hosts
echo 'nameserver 10.0.2.3' >/tree/etc/resolv.conf
mkfs.ext4 -q -d /tree /out/disk 900M
