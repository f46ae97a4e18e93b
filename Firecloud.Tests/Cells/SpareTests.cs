using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Spare;
using Firecloud.Host.Commands.Node;
using Firecloud.Host.Options;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>Tests a spare node's settings, its files, and its assignment to a cell.</summary>
public sealed class SpareTests
{
    private const string Join = "firecloud.join { address = \"s:1\", seeds = [\"a:1\"] }\n";
    private static readonly Member Address = new("s", 1) { JoinedInEpoch = 5 };
    private static readonly ClusterMap Map = CreateMap(Address, epoch: 5);

    [Theory]
    [InlineData("firecloud.join.address = \"\"", "firecloud.join.address")]
    [InlineData("firecloud.join.seeds = []", "firecloud.join.seeds")]
    [InlineData("firecloud.join.seeds = [\"a\"]", "host:port")]
    [InlineData("firecloud.members = [\"a:1\"]", "cannot be combined")]
    [InlineData("firecloud.advanced.control.enabled = off", "must be on")]
    [InlineData("firecloud.zone = \"a b\"", "firecloud.zone")]
    public void Invalid_setting_is_refused_with_the_remedy(string setting, string message) =>
        Assert.Contains(message, Assert.Throws<ConfigurationException>(() => NodeSettings.From(Join + setting)).Message);

    [Theory]
    [InlineData("s", false, true)]
    [InlineData("other", true, true)]
    [InlineData("other", false, false)]
    public void Spare_discards_a_cell_assignment_only_if_it_is_for_another_address_and_no_store_exists(
        string host,
        bool hasStore,
        bool isKept
    )
    {
        var parent = Directory.CreateTempSubdirectory("firecloud-");
        try
        {
            var store = Path.Combine(parent.FullName, "store");
            var directory = new SpareDirectory(NodeSettings.From(Join + $"firecloud.storage.data-dir = \"{store}\"").Storage);
            directory.Save(Assignment.Find(Map, Address)!);
            if (hasStore)
                File.WriteAllText(Path.Combine(Directory.CreateDirectory(store).FullName, "CURRENT"), "");

            var assignment = directory.DiscardIfForeign(directory.Load(), new Member(host, 1));

            Assert.Equal((isKept, isKept), (assignment is not null, directory.Load() is not null));
        }
        finally
        {
            parent.Delete(recursive: true);
        }
    }

    [Fact]
    public void Serve_options_configure_a_spare_without_a_file()
    {
        var arguments = ServeCommand.Create().Parse("--address 127.0.0.1:9 --join a:1,b:2 --join c:3 --zone east");

        var settings = NodeSettings.From(ServeCommand.BuildConfig(NodeOptions.Read(arguments, file: null, [])));

        Assert.Equal(("127.0.0.1:9", "east"), ($"{settings.Address}", settings.Control.Zone));
        Assert.Equal("a:1 b:2 c:3", string.Join(' ', settings.Join!.Seeds));
    }

    [Fact]
    public void Cell_assignment_turns_spare_settings_into_member_settings_with_the_same_data_directory()
    {
        Config config = Join + "firecloud.storage.data-dir = \"/data/é \\\"{node}\"";
        var spare = NodeSettings.From(config);

        var member = NodeSettings.From(
            Assignment.Decode(Assignment.Find(Map, spare.Address)!.Encode()).ToConfig(spare).WithFallback(config)
        );

        Assert.Equal((1, 2, 16), (member.Configuration.Placement.Cell, member.Self, member.Configuration.Shards));
        Assert.Equal([2, 0, 1], member.Configuration.Votes.ToArray());
        Assert.EndsWith("é \"s-1", member.Storage.DataDirectory);
        Assert.Null(member.Join);
    }

    [Fact]
    public void Assignment_is_revoked_only_by_a_later_replacement_or_the_removal_of_the_cell()
    {
        var assignment = Assignment.Find(Map, Address)!;
        var replaced = CreateMap(new Member("t", 1) { JoinedInEpoch = 6 }, epoch: 6);

        Assert.True(assignment.IsRevokedBy(replaced));
        Assert.True(assignment.IsRevokedBy(CreateMap(Address with { JoinedInEpoch = 7 }, epoch: 7)));
        Assert.True(assignment.IsRevokedBy(Map.With(Map.Cells[1] with { State = CellState.Removed })));
        Assert.False(assignment.IsRevokedBy(Map.With(Map.Cells[1] with { State = CellState.Draining })));
        Assert.False(assignment.IsRevokedBy(CreateMap(new Member("old", 1), epoch: 4)));
        Assert.False(assignment.IsRevokedBy(CreateMap(Address with { Host = "moved" }, epoch: 6)));
        Assert.False(assignment.IsRevokedBy(CreateMap(Address with { JoinedInEpoch = 0 }, epoch: 6)));
        Assert.False(assignment.IsRevokedBy(replaced with { ClusterId = 2 }));
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(1, false)]
    [InlineData(2, true)]
    public void Empty_store_installs_only_a_configuration_of_its_own_cell(int cell, bool isInstalled)
    {
        var own = SampleMaps.CreateMap(cells: 3).ToRecord(cell: 2).Configuration;
        using var store = new MemoryRecordStore(own.Shards, own.Members.Count) { Identity = new StoreIdentity(1) };
        var replica = new Replica(own, 0, store, new ReplicaLimits(1000, new AntiEntropyLimits(100, 10, 1000)), new Random(1));
        var sameMembers = own.WithPlacement(own.Placement with { Cell = cell });

        replica.OnConfigurationCommitted(new ConfigurationRecord(sameMembers).WithEpoch(5));

        Assert.Equal(isInstalled, store.Configuration is not null);
    }

    [Theory]
    [InlineData("store/CURRENT", "is not empty")]
    [InlineData("store.damaged-1/CURRENT", "earlier store")]
    [InlineData("store.assignment", "corrupt")]
    public void Spare_refuses_files_that_it_has_not_written(string file, string message)
    {
        var parent = Directory.CreateTempSubdirectory("firecloud-");
        try
        {
            var store = parent.CreateSubdirectory("store");
            var directory = new SpareDirectory(NodeSettings.From(Join + $"firecloud.storage.data-dir = \"{store}\"").Storage);
            Assert.Null(directory.Load());
            var path = Path.Combine(parent.FullName, file);
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.WriteAllText(path, "other");

            Assert.Throws<StoreRefusedException>(() => directory.Save(Assignment.Find(Map, Address)!));
            Assert.Contains(message, Assert.Throws<StoreRefusedException>(() => directory.Load()).Message);
        }
        finally
        {
            parent.Delete(recursive: true);
        }
    }

    private static ClusterMap CreateMap(Member third, uint epoch) =>
        SampleMaps
            .CreateMap(cells: 1, shards: 16)
            .With(
                new Cell(
                    1,
                    CellState.Active,
                    Configuration.Create([new Member("a", 1), Member.Vacant, third], [2, 0, 1], 16, epoch)
                )
            );
}
