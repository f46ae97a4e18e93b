namespace Firecloud.Simulator.Mutation;

/// <summary>The faulty variants of the commit log. See docs/internals/commit-log.md.</summary>
internal static class CommitLogMutants
{
    public static IReadOnlyList<Mutant> All { get; } = [];
}
