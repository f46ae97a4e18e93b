// Each virtual member in this folder implements one protocol rule that is required for correctness. Production code always uses
// Rules.Protocol, and the public API offers no way to replace it. The nodes of Firecloud.Testing replace one expiration rule, so
// that leases follow the test's clock.
//
// The members are virtual for mutation testing. Each mutant disables one rule, and the simulator must detect the resulting
// violation. A rule must compute a decision, and must never be a switch that selects faulty code in its caller. Faults of that
// kind are injected by patching the source code. See "Mutants" in docs/internals/testing.md.
//
// Any change to a rule changes the protocol and must be validated with the simulator.
namespace Firecloud.Protocol.Safety;

/// <summary>
/// The protocol rules that linearizability depends on, grouped by topic. A test disables a rule by replacing its group with a
/// subclass that overrides the rule.
/// </summary>
internal sealed class Rules
{
    /// <summary>The standard rules, which production code always uses.</summary>
    public static readonly Rules Protocol = new();

    public QuorumRules Quorums { get; init; } = new();

    public BallotRules Ballots { get; init; } = new();

    public ReadRules Reads { get; init; } = new();

    public KeyCacheRules KeyCache { get; init; } = new();

    public AtMostOnceRules AtMostOnce { get; init; } = new();

    public SettlementRules Settlement { get; init; } = new();

    public PurgingRules Purging { get; init; } = new();

    public ExpirationRules Expiration { get; init; } = new();

    public ReconfigurationRules Reconfiguration { get; init; } = new();

    public MoveRules Moves { get; init; } = new();

    public SuspensionRules Suspension { get; init; } = new();

    public RangeRules Ranges { get; init; } = new();

    public TransactionRules Transactions { get; init; } = new();

    public GroupRules Groups { get; init; } = new();

    public PageRules Pages { get; init; } = new();

    public WatchRules Watches { get; init; } = new();
}
