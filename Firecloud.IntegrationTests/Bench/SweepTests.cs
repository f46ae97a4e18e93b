using Firecloud.Bench.Sweep;
using Firecloud.Client;
using Firecloud.Server.Resp.Commands;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

public sealed class SweepTests
{
    [Fact]
    public void Sweep_has_a_measured_step_for_every_data_command_that_Redis_has()
    {
        var template = new Template(size: 30, sequence: 1000, new Random(1));
        var measured = Family
            .LoadAll()
            .SelectMany(family => family.Rows)
            .SelectMany(row => row.Split(';', StringSplitOptions.TrimEntries))
            .Where(step => step[0] != '-')
            .SelectMany(step => Template.Split(template.Expand(step)))
            .Select(command => command is [['@', ..], var name, ..] ? name : command[0]);
        var supported = CommandTable.Supported.Where(spec => spec.AccessesKeys && spec.Group != "firecloud");

        // DELIFEQ is a command of Valkey. The others do the work of EVAL_RO and FLUSHDB.
        Assert.Equal(["DELIFEQ", "EVALSHA_RO", "FLUSHALL"], supported.Select(spec => spec.Name).Except(measured));
    }

    [Fact]
    public void Sweep_has_a_row_for_every_method_of_the_client()
    {
        var rows = Family.LoadAll().SelectMany(family => family.Rows).ToList();
        var measured = ClientCalls.All.Keys.Where(name =>
            rows.Exists(row => row.Contains($"@client {name} ", StringComparison.Ordinal))
        );

        Assert.Equal(["WithTimeout"], typeof(IFirecloudClient).GetMethods().Select(method => method.Name).Except(measured));
    }

    [Fact]
    public void Fixture_divides_a_repetition_among_several_commands()
    {
        var commands = new Template(size: 2500, sequence: 1, new Random(1)).ExpandInParts("RPUSH l <{j}>").Select(Template.Split);
        Assert.Equal(Enumerable.Range(0, 2500).Select(i => $"{i}"), commands.SelectMany(pipeline => pipeline.Single()[2..]));
    }

    [Theory]
    [InlineData(2000, 100, null, "")]
    [InlineData(3000, 10, null, "RATIO GROWTH")]
    [InlineData(2000, 10, null, "RATIO")]
    [InlineData(6000, 100, null, "")]
    [InlineData(0, 10, "ERR limit", "REFUSED (ERR limit)")]
    public void Row_fails_for_a_refusal_a_high_ratio_or_faster_growth(double own, double peer, string? refusal, string expected)
    {
        var row = new SweepRow("family", "row", [(10, new(100), new(10)), (1000, new(own, refusal), new(peer))]);
        Assert.Equal(expected, string.Join(' ', row.FindFaults(maxRatio: 100)));
    }
}
