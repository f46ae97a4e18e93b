using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Common.Addresses;
using Firecloud.Common.Files;
using Firecloud.Common.Runtime;
using Firecloud.Server.Web;
using Firecloud.Storage;
using Firecloud.Transport.Settings;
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
    private const int MinMtu = 1200 + 28;
    private const long LowDiskBytes = 2L << 30;
    private const int SyncCount = 20;
    private const double SlowSyncMs = 20;

    public static async Task<(IReadOnlyList<Finding> Findings, bool IsRunning)> FindAsync(Config config)
    {
        var settings = NodeSettings.From(config);
        var address = $"{settings.Address}";
        var (udpFindings, isRunning) = await CheckUdpPortAsync(config, settings, address);
        isRunning = isRunning || await IsWaitingSpareAsync(settings);
        List<Finding> findings =
        [
            .. udpFindings,
            .. await StartupChecks.FindAsync(config, settings, isRunning),
            .. await CheckRoutesAsync(settings, address),
            .. settings.Storage.IsOnDisk && !isRunning ? CheckDataDirectory(config, settings, address) : [],
        ];
        return (findings, isRunning);
    }

    // Probes over HTTP, because a spare that is waiting to be assigned to a cell listens only on its HTTP port. Skipping
    // certificate validation is safe, because the probe sends no credentials.
    private static async Task<bool> IsWaitingSpareAsync(NodeSettings settings)
    {
        if (settings is not { Join: not null, Http: { } listen })
            return false;
        using var handler = new HttpClientHandler
        {
            UseProxy = false,
            AllowAutoRedirect = false,
            ServerCertificateCustomValidationCallback = HttpClientHandler.DangerousAcceptAnyServerCertificateValidator,
        };
        using var http = new HttpClient(handler) { Timeout = TimeSpan.FromSeconds(5), MaxResponseContentBufferSize = 1024 };
        try
        {
            var endpoint = await listen.ResolveAsync();
            if (endpoint.Address.Equals(IPAddress.Any) || endpoint.Address.Equals(IPAddress.IPv6Any))
                endpoint = new IPEndPoint(IPAddress.Loopback, endpoint.Port);
            var scheme = settings.Security.Certificate.Length > 0 ? "https" : "http";
            using var response = await http.GetAsync(new Uri($"{scheme}://{endpoint}{HealthEndpoints.ReadinessPath}"));
            return (await response.Content.ReadAsStringAsync()).Trim() == SpareProbeServer.NotReadyReason;
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException or ConfigurationException)
        {
            return false;
        }
    }

    // Returns true if the process that uses the UDP port is this node. The store's file lock is checked where possible, because a
    // connection attempt cannot distinguish this node from another one that is configured with the same address.
    private static async Task<bool> IsRunningAsync(Config config, NodeSettings settings)
    {
        if (settings.Storage.IsOnDisk && OperatingSystem.IsLinux())
            return StoreDirectory.IsLocked(settings.Storage.DataDirectory);
        var options = new FirecloudClientOptions
        {
            Secret = Secrets.GetEntries(config).FirstOrDefault(),
            OlderSecrets = [.. Secrets.GetEntries(config).Skip(1)],
            AllowInsecure = Secrets.AllowsInsecure(config),
        };
        try
        {
            await using var client = await FirecloudClient.ConnectAsync([$"{settings.Address}"], options);
            return true;
        }
        catch (FirecloudRefusedException)
        {
            return false;
        }
    }

    private static async Task<(List<Finding> Findings, bool IsRunning)> CheckUdpPortAsync(
        Config config,
        NodeSettings settings,
        string address
    )
    {
        var findings = new List<Finding>();
        var transport = new UdpSettings(config);
        try
        {
            var host = (await HostNames.ResolveAsync(transport.BindHostname))[0];
            transport.RequireSecretUnlessLoopback(host);
            var requestedBytes = transport.ReceiveBufferBytes;
            var endpoint = new IPEndPoint(host, transport.Port);
            using var socket = new UdpSocket(endpoint, requestedBytes, transport.SendBufferBytes);
            if (socket.ReceiveBufferBytes < requestedBytes)
            {
                findings.Add(
                    new Finding(
                        address,
                        $"The kernel limits the UDP receive buffer to {socket.ReceiveBufferBytes >> 10} KiB, but {requestedBytes >> 10} KiB are configured.",
                        $"Run 'sysctl -w {UdpSocket.FormatBufferLimit(requestedBytes)}', and persist the setting (on Linux, in /etc/sysctl.d)."
                    )
                );
            }
        }
        catch (SocketException e)
        {
            if (e.SocketErrorCode == SocketError.AddressAlreadyInUse && await IsRunningAsync(config, settings))
                return (findings, true);
            var remedy = e.SocketErrorCode switch
            {
                SocketError.AddressAlreadyInUse => "Stop the process that is using the port. Run 'ss -lunp' to identify it.",
                SocketError.AddressNotAvailable =>
                    "This address is not assigned to this machine. Check that firecloud.node selects the correct member.",
                _ => "Check that firecloud.members contains a valid host name or IP address for this machine.",
            };
            findings.Add(new Finding(address, $"Cannot bind to UDP address {address}: {e.Message}.", remedy));
        }
        catch (Exception e) when (e is ConfigurationException or ArgumentException)
        {
            findings.Add(new Finding(address, e.Message, "Fix this problem before you start the node."));
        }
        return (findings, false);
    }

    // Returns the address family of the node's socket. If the node's own name does not resolve, the port check reports that.
    private static async Task<AddressFamily> GetFamilyAsync(NodeSettings settings)
    {
        try
        {
            return (await HostNames.ResolveAsync(settings.Address.Host))[0].AddressFamily;
        }
        catch (SocketException)
        {
            return AddressFamily.Unspecified;
        }
    }

    // Checks the route and the path MTU to every other member. Datagrams are never fragmented, so the handshake fails on a path
    // whose MTU is below the minimum.
    private static async Task<List<Finding>> CheckRoutesAsync(NodeSettings settings, string address)
    {
        var findings = new List<Finding>();
        foreach (var member in settings.Configuration.Members.Where(m => m != settings.Address))
        {
            try
            {
                var remote = (await HostNames.ResolveAsync(member.Host, await GetFamilyAsync(settings)))[0];
                using var socket = new Socket(remote.AddressFamily, SocketType.Dgram, ProtocolType.Udp);
                // Connecting a UDP socket only selects a route and sends no packets.
                await socket.ConnectAsync(remote, member.Port);
                if (remote.AddressFamily == AddressFamily.InterNetworkV6)
                    continue; // Every IPv6 path has an MTU of at least 1,280 bytes, which is sufficient.
                var mtu = new byte[4];
                if (!Platform.UsesLinuxApis || socket.GetRawSocketOption(LevelIp, IpMtu, mtu) != mtu.Length)
                    continue;
                if (BitConverter.ToInt32(mtu) is < MinMtu and var pathMtu)
                {
                    findings.Add(
                        new Finding(
                            address,
                            $"The path MTU to {member} is {pathMtu} bytes, but at least {MinMtu} bytes are required.",
                            $"Run 'ip route get {member.Host}' to find the network device, and then run 'ip link set DEVICE mtu 1500'."
                        )
                    );
                }
            }
            catch (SocketException e)
            {
                findings.Add(
                    new Finding(
                        address,
                        $"Cannot resolve or route to {member}: {e.Message}.",
                        "Check firecloud.members and the routing and DNS configuration of this machine."
                    )
                );
            }
        }
        return findings;
    }

    // Returns an error message for the first file that the current user cannot write, or null if all files are writable. A node
    // that was run as another user, such as root, leaves such files behind.
    private static string? FindUnwritableFile(string dataDirectory)
    {
        foreach (var file in Directory.EnumerateFiles(dataDirectory, "*", SearchOption.AllDirectories))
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

    private static List<Finding> CheckDataDirectory(Config config, NodeSettings settings, string address)
    {
        var dataDirectory = settings.Storage.DataDirectory;
        return StoreDirectory.IsLocked(dataDirectory)
            ?
            [
                new Finding(
                    address,
                    $"The data directory {dataDirectory} is in use by another process.",
                    "Stop that process before you start the node."
                ),
            ]
            : [.. CheckDisk(dataDirectory, address), .. StartupChecks.CheckStore(config, settings)];
    }

    private static List<Finding> CheckDisk(string dataDirectory, string address)
    {
        var findings = new List<Finding>();
        // The data directory may not exist yet, because the node creates it at startup. In that case, test the nearest ancestor
        // directory that exists.
        var existing = dataDirectory;
        while (!Path.Exists(existing) && Path.GetDirectoryName(existing) is { } parent)
            existing = parent;
        var file = Path.Combine(existing, $"doctor-{Environment.ProcessId}");
        try
        {
            if (Directory.Exists(dataDirectory) && FindUnwritableFile(dataDirectory) is { } accessError)
                throw new UnauthorizedAccessException(accessError);
            var freeBytes = new DriveInfo(existing).AvailableFreeSpace;
            if (freeBytes < LowDiskBytes)
                findings.Add(
                    new Finding(
                        address,
                        $"The disk that contains {dataDirectory} has only {freeBytes >> 20} MiB of free space.",
                        "Free up disk space or choose a different data directory."
                    )
                );
            using (var stream = new FileStream(file, FileMode.CreateNew, FileAccess.Write, FileShare.Delete))
            {
                // Delete the test file while it is still open, so that it cannot be left behind. A node refuses to start if its
                // data directory contains an unexpected file.
                File.Delete(file);
                var stopwatch = Stopwatch.StartNew();
                for (var i = 0; i < SyncCount; i++)
                {
                    stream.Write(new byte[4096]);
                    DurableFiles.Sync(stream);
                }
                if (stopwatch.Elapsed.TotalMilliseconds / SyncCount is > SlowSyncMs and var averageSyncMs)
                {
                    findings.Add(
                        new Finding(
                            address,
                            string.Create(
                                CultureInfo.InvariantCulture,
                                $"The disk that contains {dataDirectory} takes {averageSyncMs:0} ms per fsync, which delays every write."
                            ),
                            "Use an SSD or a disk with a battery-backed write cache."
                        )
                    );
                }
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            findings.Add(
                new Finding(
                    address,
                    $"Cannot write to the data directory {dataDirectory}: {e.Message}",
                    $"Run 'chown -R {Environment.UserName} {dataDirectory}', or run the node as the owner of the directory."
                )
            );
        }
        return findings;
    }
}
