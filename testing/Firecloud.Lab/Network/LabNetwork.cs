// Each node runs in its own network namespace and is connected to a bridge on which this process also has an address. Network
// faults are iptables rules that drop packets at the receiver, by source address. Clients use the address of the bridge, so
// these rules never affect the link between a client and its node.
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using Firecloud.Lab.Faults;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Network;

/// <summary>The virtual network of one scenario run.</summary>
internal sealed class LabNetwork : IAsyncDisposable
{
    private static readonly Lazy<string?> Reason = new(() => FindReasonAsync().GetAwaiter().GetResult());

    private readonly int _members;
    private readonly string[] _rules;
    private readonly ConcurrentDictionary<int, bool> _disconnected = [];

    private LabNetwork(LabSlot slot, int members)
    {
        (Slot, _members) = (slot, members);
        _rules = [.. Enumerable.Repeat("", members)];
    }

    public LabSlot Slot { get; }

    /// <summary>Gets the delays of the links and disks, or null if the network has none.</summary>
    public DelayedNetwork? Delays { get; private init; }

    /// <summary>Gets the reason why this machine cannot run the fault-injection tests, or null if it can.</summary>
    public static string? UnsupportedReason => Reason.Value;

    /// <summary>Creates the bridge and one network namespace per member.</summary>
    /// <exception cref="InvalidOperationException">
    /// A network command failed. The message contains the command's error output.
    /// </exception>
    public static async Task<LabNetwork> CreateAsync(int members)
    {
        var network = new LabNetwork(await LabSlot.AcquireAsync(), members);
        try
        {
            await network.Slot.CreateNetworkAsync(members);
            return network;
        }
        catch
        {
            await network.DisposeAsync();
            throw;
        }
    }

    /// <summary>Creates a network whose links and disks have the delays of a profile.</summary>
    /// <exception cref="SetupException">The delays could not be configured.</exception>
    public static async Task<LabNetwork> CreateAsync(int members, DeploymentProfile profile)
    {
        var delays = await DelayedNetwork.CreateAsync(members, profile);
        return new LabNetwork(delays.Slot, members) { Delays = delays };
    }

    public string Address(int member) => Slot.Address(member);

    /// <summary>Returns a command that runs a server on a member's host.</summary>
    public ProcessStartInfo Wrap(int member, ProcessStartInfo command) =>
        Delays?.Wrap(member, command) ?? Slot.InNamespace(member, command.FileName, [.. command.ArgumentList]);

    /// <summary>Applies the link failures and packet loss of a fault state.</summary>
    /// <param name="state">The fault state, indexed by scenario node.</param>
    /// <param name="memberOfNode">The member index of each scenario node.</param>
    public Task ApplyAsync(FaultState state, IReadOnlyList<int> memberOfNode) =>
        Task.WhenAll(
            Enumerable
                .Range(0, _members)
                .Select(async to =>
                {
                    var rules = BuildRules(state, memberOfNode, to);
                    var member = memberOfNode[to];
                    if (rules == _rules[member])
                        return;
                    // iptables-restore replaces all rules of a node atomically.
                    await LabSlot.ConfigureAsync(Slot.InNamespace(member, "iptables-restore", "-w", "5"), rules);
                    _rules[member] = rules;
                })
        );

    /// <summary>Takes a machine off the bridge, as a loss of power does.</summary>
    public async Task DisconnectAsync(int machine)
    {
        _disconnected[machine] = true;
        await LabSlot.ConfigureAsync(Command.Program("ip", "link", "set", Slot.Link(machine), "down"));
        // The members would forget the machine's hardware address by themselves, but only after up to a minute.
        for (var member = 0; member < _members; member++)
            await LabSlot.ConfigureAsync(Slot.InNamespace(member, "ip", "neighbor", "flush", "to", Address(machine)));
    }

    /// <summary>Connects a machine to the bridge again if it was disconnected.</summary>
    public async Task ReconnectAsync(int machine)
    {
        if (_disconnected.TryRemove(machine, out _))
            await LabSlot.ConfigureAsync(Command.Program("ip", "link", "set", Slot.Link(machine), "up"));
    }

    public ValueTask DisposeAsync() => Delays?.DisposeAsync() ?? Slot.DisposeAsync();

    private static async Task<string?> FindReasonAsync()
    {
        if (LabSlot.UnsupportedReason is { } reason)
            return reason;
        if (!Command.IsInstalled("iptables-restore"))
            return "iptables-restore is not installed (package iptables).";
        try
        {
            await using var probe = await CreateAsync(2);
            await probe.ApplyAsync(
                FaultState.Healthy(2).With(new Fault(FaultKind.Loss, "probe") { Arcs = [(0, 1)], Amount = 0.5 }),
                [0, 1]
            );
            return null;
        }
        catch (Exception e) when (e is InvalidOperationException or SetupException)
        {
            return $"Cannot create network namespaces: {e.Message}";
        }
    }

    private string BuildRules(FaultState state, IReadOnlyList<int> memberOfNode, int to)
    {
        var text = new StringBuilder("*filter\n:INPUT ACCEPT [0:0]\n:FORWARD ACCEPT [0:0]\n:OUTPUT ACCEPT [0:0]\n");
        for (var from = 0; from < _members; from++)
        {
            var source = $"-A INPUT -s {Address(memberOfNode[from])}";
            if (state.IsCut(from, to))
                text.Append(CultureInfo.InvariantCulture, $"{source} -j DROP\n");
            else if (state.LossOf(from, to) is > 0 and var loss)
                text.Append(
                    CultureInfo.InvariantCulture,
                    $"{source} -m statistic --mode random --probability {loss:0.####} -j DROP\n"
                );
        }
        return text.Append("COMMIT\n").ToString();
    }
}
