// Each node runs in its own network namespace and is connected to a bridge on which this process also has an address. Network
// faults are iptables rules that drop packets at the receiver, by source address. Clients use the address of the bridge, so
// faults never affect the link between a client and its node.
using System.Diagnostics;
using System.Globalization;
using System.Text;
using Firecloud.Lab.Runs;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Network;

/// <summary>The virtual network of one scenario run.</summary>
internal sealed class LabNetwork : IAsyncDisposable
{
    private static readonly Lazy<string?> Reason = new(() => FindReasonAsync().GetAwaiter().GetResult());

    private readonly int _members;
    private readonly string[] _rules;

    private LabNetwork(LabSlot slot, int members)
    {
        (Slot, _members) = (slot, members);
        _rules = [.. Enumerable.Repeat("", members)];
    }

    public LabSlot Slot { get; }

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
            await network.BuildAsync();
            return network;
        }
        catch
        {
            await network.DisposeAsync();
            throw;
        }
    }

    public string Address(int member) => Slot.Address(member);

    /// <summary>Returns the start information for running a program in a node's network namespace.</summary>
    public ProcessStartInfo InNamespace(int member, string program, params string[] arguments) =>
        Command.Program("ip", ["netns", "exec", Slot.Namespace(member), program, .. arguments]);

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
                    EnsureSuccess(await Command.RunAsync(InNamespace(member, "iptables-restore", "-w", "5"), rules));
                    _rules[member] = rules;
                })
        );

    public ValueTask DisposeAsync() => Slot.DisposeAsync();

    private static void EnsureSuccess(ProcessResult finished)
    {
        if (finished.ExitCode != 0)
            throw new InvalidOperationException($"Failed to configure the test network: {finished.Errors.Trim()}");
    }

    private static async Task<string?> FindReasonAsync()
    {
        if (!OperatingSystem.IsLinux())
            return "Network namespaces require Linux.";
        if (!Environment.IsPrivilegedProcess)
            return "Network namespaces require root privileges.";
        foreach (var (program, package) in new[] { ("ip", "iproute2"), ("iptables-restore", "iptables") })
        {
            if (!Command.IsInstalled(program))
                return $"{program} is not installed (package {package}).";
        }
        try
        {
            await using var probe = await CreateAsync(2);
            await probe.ApplyAsync(
                FaultState.Healthy(2).With(new Fault(FaultKind.Loss, "probe") { Arcs = [(0, 1)], Amount = 0.5 }),
                [0, 1]
            );
            return null;
        }
        catch (InvalidOperationException e)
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

    private async Task BuildAsync()
    {
        var lines = new StringBuilder(
            $"link add {Slot.Bridge} type bridge\naddr add {Slot.HostAddress}/24 dev {Slot.Bridge}\nlink set {Slot.Bridge} up\n"
        );
        for (var i = 0; i < _members; i++)
        {
            EnsureSuccess(await Command.RunAsync(Command.Program("ip", "netns", "add", Slot.Namespace(i))));
            lines.Append(
                CultureInfo.InvariantCulture,
                $"link add {Slot.Link(i)} type veth peer name eth0 netns {Slot.Namespace(i)}\nlink set {Slot.Link(i)} master {Slot.Bridge} up\n"
            );
        }
        EnsureSuccess(await Command.RunAsync(Command.Program("ip", "-batch", "-"), lines.ToString()));
        for (var i = 0; i < _members; i++)
        {
            var inner = $"addr add {Address(i)}/24 dev eth0\nlink set eth0 up\nlink set lo up\n";
            EnsureSuccess(await Command.RunAsync(Command.Program("ip", "-n", Slot.Namespace(i), "-batch", "-"), inner));
        }
        Directory.CreateDirectory(Slot.WorkDirectory);
    }
}
