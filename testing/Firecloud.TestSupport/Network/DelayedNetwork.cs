using System.ComponentModel;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using Firecloud.TestSupport.Processes;

namespace Firecloud.TestSupport.Network;

/// <summary>
/// A virtual network that delays every IP packet between members, but none between a member and this process. Each member has a
/// network namespace, in which the routes to the other members lead to a <see cref="PacketDelayer"/>. The bridge that carries the
/// client traffic forwards nothing between members, so no packet can bypass the delay. Each member also has a delayed disk.
/// </summary>
internal sealed class DelayedNetwork : IAsyncDisposable
{
    private const string Device = "delay0";
    private const int Probes = 9;
    private const int ProbeTimeoutMs = 5000;

    private readonly TimeSpan[] _extraDelays;
    private PacketDelayer? _delayer;

    private DelayedNetwork(LabSlot slot, int members)
    {
        Slot = slot;
        _extraDelays = new TimeSpan[members];
    }

    /// <summary>Gets the reason why this machine cannot create the network, or null if none is known.</summary>
    public static string? UnsupportedReason =>
        LabSlot.UnsupportedReason
        ?? DelayedDisks.UnsupportedReason
        ?? (File.Exists("/dev/net/tun") ? null : "The device /dev/net/tun does not exist.");

    /// <summary>Gets the members' network namespaces and IP addresses.</summary>
    public LabSlot Slot { get; }

    public DelayedDisks Disks { get; private set; } = null!;

    /// <summary>Creates the network.</summary>
    /// <exception cref="SetupException">The network could not be configured.</exception>
    public static async Task<DelayedNetwork> CreateAsync(int members, DeploymentProfile profile)
    {
        var network = new DelayedNetwork(await LabSlot.AcquireAsync(), members);
        try
        {
            await network.BuildAsync(members);
            network.SetProfile(profile);
            return network;
        }
        catch (Exception e) when (e is InvalidOperationException or Win32Exception or SetupException)
        {
            await network.DisposeAsync();
            throw new SetupException($"Cannot delay the links between members: {e.Message}");
        }
    }

    /// <summary>Sets the delays of all links and syncs. Each direction gets half of the round-trip time.</summary>
    public void SetProfile(DeploymentProfile profile)
    {
        _delayer!.SetDelay(
            (from, to) =>
                ((profile.RoundTrip + (profile.Jitter * Random.Shared.NextDouble())) / 2) + _extraDelays[from] + _extraDelays[to]
        );
        for (var member = 0; member < _extraDelays.Length; member++)
            Disks.SetSyncDelay(member, profile.SyncDelay);
    }

    /// <summary>Sets an additional delay for each packet that a member sends or receives.</summary>
    public void SetExtraDelay(int member, TimeSpan delay) => _extraDelays[member] = delay;

    /// <inheritdoc cref="PacketDelayer.SetLoss"/>
    public void SetLoss(Func<int, int, double> getLoss) => _delayer!.SetLoss(getLoss);

    /// <summary>Wraps a command so that it runs in a member's network namespace and with the member's disk delays.</summary>
    public ProcessStartInfo Wrap(int member, ProcessStartInfo command) =>
        Disks.Wrap(member, Slot.InNamespace(member, command.FileName, [.. command.ArgumentList]));

    /// <summary>Measures the round-trip times of a few datagrams between two members, in milliseconds.</summary>
    /// <exception cref="SocketException">A datagram was lost.</exception>
    public async Task<double[]> MeasureRoundTripAsync(int from, int to)
    {
        using var sender = await Slot.InNamespaceAsync(from, () => OpenProbe(from));
        using var responder = await Slot.InNamespaceAsync(to, () => OpenProbe(to));
        return await Task.Run(() => Enumerable.Range(0, Probes).Select(_ => Exchange(sender, responder)).ToArray());
    }

    public ValueTask DisposeAsync()
    {
        _delayer?.Dispose();
        return Slot.DisposeAsync();
    }

    private static double Exchange(Socket sender, Socket responder)
    {
        var (datagram, start) = (new byte[1], Stopwatch.GetTimestamp());
        sender.SendTo(datagram, responder.LocalEndPoint!);
        responder.Receive(datagram);
        responder.SendTo(datagram, sender.LocalEndPoint!);
        sender.Receive(datagram);
        return Stopwatch.GetElapsedTime(start).TotalMilliseconds;
    }

    private Socket OpenProbe(int member)
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp)
        {
            ReceiveTimeout = ProbeTimeoutMs,
        };
        socket.Bind(new IPEndPoint(IPAddress.Parse(Slot.Address(member)), 0));
        return socket;
    }

    private async Task BuildAsync(int members)
    {
        await Slot.CreateNetworkAsync(members);
        Disks = await DelayedDisks.CreateAsync(Slot.WorkDirectory, members);
        int[] all = [.. Enumerable.Range(0, members)];
        _delayer = new PacketDelayer(
            await Task.WhenAll(all.Select(i => Slot.InNamespaceAsync(i, () => PacketDelayer.OpenDevice(Device))))
        );
        foreach (var member in all)
        {
            await LabSlot.ConfigureAsync(
                Command.Program("ip", "link", "set", Slot.Link(member), "type", "bridge_slave", "isolated", "on")
            );
            var routes = all.Where(i => i != member)
                .Select(i => $"route add {Slot.Address(i)} dev {Device} src {Slot.Address(member)}\n");
            // The default queue of 500 packets could overflow in a burst.
            var lines = $"link set {Device} txqueuelen 10000 up\n{string.Concat(routes)}";
            await LabSlot.ConfigureAsync(Slot.InNamespace(member, "ip", "-batch", "-"), lines);
        }
    }
}
