using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Storage;
using Firecloud.Transport;
using Firecloud.Transport.Sockets;

namespace Firecloud.Host.Doctor;

/// <summary>
/// Checks whether a node can start and perform adequately on this machine. The checks do not affect a running node.
/// </summary>
internal static class MachineChecks
{
    private const int LevelIp = 0; // IPPROTO_IP
    private const int IpMtu = 14; // The Linux socket option IP_MTU, which returns the path MTU of a connected socket.
    // The smallest datagram size that the transport requires, plus the IP and UDP headers.
    private const int LeastMtu = 1200 + 28;
    private const long LowDiskBytes = 2L << 30;
    private const int Syncs = 20;
    private const double SlowSyncMs = 20;

    public static async Task<IReadOnlyList<Finding>> FindAsync(Config config)
    {
        var settings = NodeSettings.From(config);
        var where = $"{settings.Address}";
        return
        [
            .. await PortAsync(new UdpSettings(config.GetConfig(UdpSettings.Section)), where),
            .. await StartupChecks.FindAsync(config, settings),
            .. await WaysAsync(settings, where),
            .. settings.Storage.IsOnDisk ? DataDirectory(settings, where) : [],
        ];
    }

    private static async Task<List<Finding>> PortAsync(UdpSettings transport, string where)
    {
        var found = new List<Finding>();
        try
        {
            var host = await UdpTransport.Resolve(transport.Hostname);
            transport.RequireSecretBeyond(host);
            var (wanted, endpoint) = (transport.ReceiveBufferBytes, new IPEndPoint(host, transport.Port));
            using var socket = new UdpSocket(endpoint, wanted, transport.SendBufferBytes);
            if (socket.ReceiveBufferBytes < wanted)
            {
                found.Add(
                    new Finding(
                        where,
                        $"The kernel limits the UDP receive buffer to {socket.ReceiveBufferBytes >> 10} KiB, but {wanted >> 10} KiB are configured.",
                        $"Run 'sysctl -w net.core.rmem_max={wanted}', and persist the setting in /etc/sysctl.d."
                    )
                );
            }
        }
        catch (SocketException e)
        {
            var remedy = e.SocketErrorCode switch
            {
                SocketError.AddressAlreadyInUse => "Stop the process that is using the port. Run 'ss -lunp' to identify it.",
                SocketError.AddressNotAvailable => "This address is not assigned to this machine. Check that firecloud.node selects the correct member.",
                _ => "Check that firecloud.members contains a valid host name or IP address for this machine.",
            };
            found.Add(new Finding(where, $"Cannot bind to UDP address {where}: {e.Message}.", remedy));
        }
        catch (Exception e) when (e is ConfigurationException or ArgumentException)
        {
            found.Add(new Finding(where, e.Message, "Fix this problem before you start the node."));
        }
        return found;
    }

    // Checks the route and the path MTU to every other member. Datagrams are never fragmented, so the handshake fails on a path
    // whose MTU is below the minimum.
    private static async Task<List<Finding>> WaysAsync(NodeSettings settings, string where)
    {
        var found = new List<Finding>();
        foreach (var member in settings.Configuration.Members.Where(m => m != settings.Address))
        {
            try
            {
                using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp);
                // Connecting a UDP socket only selects a route and sends no packets.
                await socket.ConnectAsync(member.Host, member.Port);
                var mtu = new byte[4];
                if (!OperatingSystem.IsLinux() || socket.GetRawSocketOption(LevelIp, IpMtu, mtu) != mtu.Length)
                    continue;
                if (BitConverter.ToInt32(mtu) is < LeastMtu and var few)
                {
                    found.Add(
                        new Finding(
                            where,
                            $"The path MTU to {member} is {few} bytes, but at least {LeastMtu} bytes are required.",
                            $"Run 'ip route get {member.Host}' to find the network device, and then run 'ip link set DEVICE mtu 1500'."
                        )
                    );
                }
            }
            catch (SocketException e)
            {
                found.Add(
                    new Finding(
                        where,
                        $"Cannot resolve or route to {member}: {e.Message}.",
                        "Check firecloud.members and the routing and DNS configuration of this machine."
                    )
                );
            }
        }
        return found;
    }

    // Returns an error message for the first file that the current user cannot write, or null if there is no such file. Such
    // files remain after a node has run as another user, such as root.
    private static string? Foreign(string folder)
    {
        foreach (var file in Directory.EnumerateFiles(folder, "*", SearchOption.AllDirectories))
        {
            try
            {
                using var handle = File.OpenHandle(file, access: FileAccess.ReadWrite, share: FileShare.ReadWrite);
            }
            catch (UnauthorizedAccessException)
            {
                return $"The current user does not have write access to {file}.";
            }
        }
        return null;
    }

    private static List<Finding> DataDirectory(NodeSettings settings, string where)
    {
        var folder = settings.Storage.Folder;
        return StoreFolder.IsLocked(folder)
            ? [new Finding(where, $"The data directory {folder} is in use by another process.", "Stop that process before you start the node.")]
            : [.. Folder(folder, where), .. StartupChecks.FindInStore(settings)];
    }

    private static List<Finding> Folder(string folder, string where)
    {
        var found = new List<Finding>();
        // The data directory may not exist yet, because the node creates it at startup. In that case, test the nearest ancestor
        // directory that exists.
        var existing = folder;
        while (!Path.Exists(existing) && Path.GetDirectoryName(existing) is { } parent)
            existing = parent;
        var file = Path.Combine(existing, $"doctor-{Environment.ProcessId}");
        try
        {
            if (Directory.Exists(folder) && Foreign(folder) is { } foreign)
                throw new UnauthorizedAccessException(foreign);
            var free = new DriveInfo(existing).AvailableFreeSpace;
            if (free < LowDiskBytes)
                found.Add(
                    new Finding(
                        where,
                        $"The disk that contains {folder} has only {free >> 20} MiB of free space.",
                        "Free up disk space or choose a different data directory."
                    )
                );
            using (var stream = new FileStream(file, FileMode.CreateNew, FileAccess.Write, FileShare.Delete))
            {
                // Unlink the probe file immediately, because the node refuses to start if a leftover file is in its data
                // directory.
                File.Delete(file);
                var clock = Stopwatch.StartNew();
                for (var i = 0; i < Syncs; i++)
                {
                    stream.Write(new byte[4096]);
                    stream.Flush(flushToDisk: true);
                }
                if (clock.Elapsed.TotalMilliseconds / Syncs is > SlowSyncMs and var each)
                {
                    found.Add(
                        new Finding(
                            where,
                            string.Create(
                                CultureInfo.InvariantCulture,
                                $"The disk that contains {folder} takes {each:0} ms per fsync, which delays every write."
                            ),
                            "Use an SSD or a disk with a battery-backed write cache."
                        )
                    );
                }
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            found.Add(
                new Finding(
                    where,
                    $"Cannot write to the data directory {folder}: {e.Message}",
                    $"Run 'chown -R {Environment.UserName} {folder}', or run the node as the owner of the directory."
                )
            );
        }
        return found;
    }
}
