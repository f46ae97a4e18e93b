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

/// <summary>Checks whether a node can start and run well on this machine. A running node is not affected.</summary>
internal static class MachineChecks
{
    private const int LevelIp = 0; // IPPROTO_IP
    private const int IpMtu = 14; // IP_MTU of Linux: the way's that a socket is connected to
    private const int LeastMtu = 1200 + 28; // the smallest datagrams, with their headers of IP and UDP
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
                        $"The kernel grants a receive buffer of {socket.ReceiveBufferBytes >> 10} KiB; {wanted >> 10} KiB are wanted.",
                        $"sysctl -w net.core.rmem_max={wanted}, and write that to /etc/sysctl.d."
                    )
                );
            }
        }
        catch (SocketException e)
        {
            var remedy = e.SocketErrorCode switch
            {
                SocketError.AddressAlreadyInUse => "Stop the process that has it: ss -lunp shows which.",
                SocketError.AddressNotAvailable => "This machine has no such address; is firecloud.node right?",
                _ => "Write the host in firecloud.members as this machine is known.",
            };
            found.Add(new Finding(where, $"UDP {where} can't be used: {e.Message}.", remedy));
        }
        catch (Exception e) when (e is ConfigurationException or ArgumentException)
        {
            found.Add(new Finding(where, e.Message, "Correct this before you start the node."));
        }
        return found;
    }

    // Datagrams are never cut up on their way. What is smaller than this passes no handshake.
    private static async Task<List<Finding>> WaysAsync(NodeSettings settings, string where)
    {
        var found = new List<Finding>();
        foreach (var member in settings.Configuration.Members.Where(m => m != settings.Address))
        {
            try
            {
                using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp);
                await socket.ConnectAsync(member.Host, member.Port); // sends nothing
                var mtu = new byte[4];
                if (!OperatingSystem.IsLinux() || socket.GetRawSocketOption(LevelIp, IpMtu, mtu) != mtu.Length)
                    continue;
                if (BitConverter.ToInt32(mtu) is < LeastMtu and var few)
                {
                    found.Add(
                        new Finding(
                            where,
                            $"The network to {member} takes packets of {few} bytes; {LeastMtu} are needed (MTU).",
                            $"ip route get {member.Host} tells the device; then ip link set DEVICE mtu 1500."
                        )
                    );
                }
            }
            catch (SocketException e)
            {
                found.Add(
                    new Finding(
                        where,
                        $"There is no way to {member}: {e.Message}.",
                        "Correct firecloud.members, or this machine's routes and name server."
                    )
                );
            }
        }
        return found;
    }

    // A node that once ran as another user, root say, leaves files that this one can't change.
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
                return $"{file} belongs to another user.";
            }
        }
        return null;
    }

    private static List<Finding> DataDirectory(NodeSettings settings, string where)
    {
        var folder = settings.Storage.Folder;
        return StoreFolder.IsLocked(folder)
            ? [new Finding(where, $"{folder} is in use by another process.", "Stop that process before you start the node.")]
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
                        $"The disk of {folder} has {free >> 20} MiB left.",
                        "Free space, or choose another folder."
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
                                $"The disk of {folder} takes {each:0} ms to sync a write; each put waits for that."
                            ),
                            "Use an SSD, or one with a protected cache."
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
                    $"{folder} can't be written: {e.Message}",
                    $"chown -R {Environment.UserName} {folder}, or run the node as its owner."
                )
            );
        }
        return found;
    }
}
