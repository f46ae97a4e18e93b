using System.Text.RegularExpressions;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>
/// Runs the membership commands from docs/operations/membership.md against a test cluster. Only the node addresses are changed.
/// </summary>
[Trait("Category", "Extended")]
public sealed partial class MembershipDocsTests(ITestOutputHelper output)
{
    private const string Program = "firecloud ";

    // Maps the last octet of the IP address of each node that membership.md adds to that node's index in the member list.
    private static readonly Dictionary<int, int> SlotsByLastOctet = new()
    {
        [5] = 3,
        [7] = 2,
        [6] = 4,
    };

    [Fact]
    public async Task Documented_membership_commands_succeed_and_produce_the_expected_members()
    {
        await using var cluster = await InProcessCluster.StartAsync(spares: 3);
        var page = await File.ReadAllTextAsync(Path.Combine(Command.Root, "docs", "operations", "membership.md"));
        var section = page[page.IndexOf("## Replace a failed machine", StringComparison.Ordinal)..];
        await cluster.CrashAsync(3); // The example in membership.md assumes that the fourth node has failed.
        var commands = section.Split('\n').Where(l => l.StartsWith(Program, StringComparison.Ordinal)).ToList();
        Assert.Equal(7, commands.Count);
        foreach (var command in commands)
        {
            var lastOctets = Addresses().Matches(command).Select(m => int.Parse(m.Groups[1].Value, null)).ToList();
            foreach (var newNode in lastOctets.Where(n => SlotsByLastOctet.ContainsKey(n) && !cluster.IsUp(n - 1)))
                cluster.StartSpare(newNode - 1, SlotsByLastOctet[newNode]);
            var arguments = Addresses()
                .Replace(command[Program.Length..], m => cluster.GetEndpoint(int.Parse(m.Groups[1].Value, null) - 1));
            var nodeArguments = Enumerable.Range(0, 4).SelectMany(n => new[] { "--node", cluster.GetEndpoint(n) });
            var run = await Command.RunAsync(
                Command.Program(
                    "dotnet",
                    [Command.HostDll, .. arguments.Split(' ', StringSplitOptions.RemoveEmptyEntries), .. nodeArguments]
                )
            );
            output.WriteLine($"{command}\n{run.Output}{run.Errors}");
            Assert.Equal(0, run.ExitCode);
        }
        var members = (await cluster.Node(0).StatusAsync(Polling.Timeout)).Members;
        Assert.Equal(
            [(cluster.GetEndpoint(0), 1), (cluster.GetEndpoint(1), 1), (cluster.GetEndpoint(4), 1)],
            members.Select(m => (m.Address, m.Votes))
        );
    }

    [GeneratedRegex(@"10\.0\.0\.(\d):8808")]
    private static partial Regex Addresses();
}
