// The predefined scopes (bounded models) of the model checker. docs/testing.md lists the results of checking them.
namespace Firecloud.Simulator.Explorer;

/// <summary>
/// A predefined scope, consisting of a name and the command-line options that <see cref="Scope.Help"/> describes.
/// </summary>
internal sealed record NamedScope(string Name, string Flags)
{
    /// <summary>Gets the small scopes, which every build checks exhaustively against the unmodified protocol.</summary>
    public static IReadOnlyList<NamedScope> Small { get; } =
    [
        new("hearing", "--calls p,x,g --rounds 1 --with hear,told"),
        new("heard-writes", "--calls p@0,p@1,x@0,g@0:1 --rounds 1 --with hear"),
        new("reads", "--calls p@0,r,r:2 --rounds 1 --with hear"),
        new("evicting", "--calls p@0,x@0,g@0 --rounds 1 --with evict"),
        new("retries", "--calls x,g --attempts 2 --rounds 1"),
        new("overtaking", "--calls p@0,x@0:1!,g@0:2 --attempts 2 --with strict"),
        new("memory-lost", "--calls p@0,g@1 --forgets 1 --rounds 1"),
        new("dropping", "--calls p@0,d@0,g@1 --rounds 1 --with drop,hear"),
        new("master", "--votes 2,1,1,1 --calls p@1,x@0,g@0 --rounds 1 --with hear,told"),
        new("votes-moved", "--votes 1,0 --changes +1,-0 --calls p@0,x@1,g --rounds 1"),
        new("replaced", "--changes 2=3 --calls p@0,x@1 --rounds 1"),
    ];

    /// <summary>Gets the large scopes, which take seconds to minutes each and are checked only on request.</summary>
    public static IReadOnlyList<NamedScope> Large { get; } =
    [
        new("hearing-twice", "--calls p,x,g --with hear,told"),
        new("master-twice", "--votes 2,1,1,1 --calls p@1,x@0,g@0 --with hear,told"),
        new("forgetting", "--calls p@1,x@0,g@0 --forgets 1 --rounds 1"),
        new("forgetting-hearing", "--calls x@0,x@1 --forgets 1 --rounds 1 --with hear"),
        new("forgetting-twice", "--calls x@0,x@1 --forgets 2 --rounds 1"),
        new("dropping-forgetting", "--calls p@0,d@0,g@1 --forgets 1 --rounds 1 --refreshes 0 --with drop"),
        new("retries-twice", "--calls x,g --attempts 2"),
        new("retries-forgotten", "--calls x@0,x@1 --attempts 2 --keep 1 --rounds 1"),
        new("retries-dropping", "--calls x@0,e@0 --attempts 2 --rounds 1 --refreshes 0 --with drop"),
        new("overtaking-forgotten", "--calls x@0,x@0 --attempts 2 --keep 1 --rounds 1 --with strict"),
        new("votes-moved-hearing", "--votes 1,0 --changes +1,-0 --calls p@0,x@1,r,g --rounds 1 --with hear"),
        new("replaced-twice", "--changes 2=3,2=2 --calls p@0,g@1:1 --rounds 1"),
        new("replaced-in-two-places", "--changes 2=3,1=2 --calls p@0,g@1:1 --rounds 1"),
        new("master-moved", "--votes 2,1,1 --changes +1,-0 --calls p@0,g@1:1 --rounds 1"),
        new("three-retries", "--calls x@0,x@1,x@0 --attempts 2 --rounds 1"),
    ];

    /// <summary>Gets, for each mutant name, the options of a small scope in which the model checker detects the mutant.</summary>
    public static IReadOnlyDictionary<string, string> ByMutant { get; } =
        new Dictionary<string, string>
        {
            ["quorum2"] = "--votes 2,1,1 --calls p@0,g@1:1 --rounds 1",
            ["countmembers"] = "--votes 1,1 --calls p@0,g@1:1 --rounds 1",
            ["nolives"] = "--calls p@0,g@1:1 --forgets 1 --rounds 1",
            ["countheard"] = "--calls p@0,x@1,r,g@1:3 --rounds 1 --with hear",
            ["newestcounted"] = "--calls p@0,d@0:1,g@1:2 --forgets 1 --rounds 1 --refreshes 0 --with drop",
            ["heardabove"] = "--calls p@0,p@1,x@0,g@0:1 --rounds 1 --with hear",
            ["keepballot"] = "--votes 1,0 --changes +1,-0 --calls p@0,r,g@1:1 --rounds 1",
            ["oldchunk"] = "--changes 2=3 --calls p@0,g@0:1 --coordinators 1 --rounds 1",
            ["readdold"] = "--changes 2=3,2=2 --calls p@0,d@0:1,g@0:2 --coordinators 1 --rounds 1 --refreshes 0 --with drop",
            ["jump"] = "--votes 1,0 --changes +1,-0 --calls p@0,g@1:1 --rounds 1",
            ["lookupnopromise"] = "--calls x@0,x@1 --rounds 1",
            ["noboot"] = "--calls p@0,p@0,g@1 --restarts 1 --rounds 1",
            ["joinread"] = "--calls p@0,p@1,g@0:2 --rounds 1 --with cache",
            ["nochosen"] = "--calls p@0,g@0,g@1:2 --rounds 1",
            ["nowriteback"] = "--calls p@0,g@1,g@1:2 --rounds 1",
            ["anyread"] = "--calls p@0,r,r:2 --rounds 1",
            ["evictinflight"] = "--calls p@0,x@0,g@0 --rounds 1 --with evict",
            ["reordered"] = "--calls p@0,x@0:1!,g@0:2 --attempts 2 --rounds 1",
            ["blindanyballot"] = "--calls p@0,x@0:1!,g@0:2 --attempts 2 --rounds 2",
            ["lowretry"] = "--calls p@1,x@0:1!,g@1:2 --attempts 2 --rounds 1",
            ["samepath"] = "--calls p@0,x@0:1!,g@0:2 --attempts 2 --rounds 1 --with strict",
            ["blindforgetsnothing"] = "--calls x@0,p@0:3!,g@0 --attempts 2 --rounds 1",
            ["nofloor"] = "--calls x@0,x@1 --attempts 2 --keep 1 --rounds 1",
            ["loosenno"] = "--calls p@0!,c1@0,g@1:2 --attempts 2 --rounds 1",
            ["nofence"] = "--calls p@0!,c1@0,g@1:2 --attempts 2 --rounds 1",
            ["noregister"] = "--calls p@0,g@1:1 --forgets 1 --rounds 1",
            ["droppedfirst"] = "--calls p@0,d@0:1,g@0:2 --forgets 1 --rounds 1 --refreshes 0 --with drop",
            ["dropquorum"] = "--calls p@0,d@0:1,g@1:2 --rounds 1 --refreshes 0 --with drop,hear",
            ["nodropped"] = "--calls p@0,d@0:1,g@0:2 --rounds 1 --refreshes 0 --with drop",
            ["exchangefree"] = "--calls p@0,d@0:1,g@0:2 --rounds 1 --refreshes 0 --with drop,hear",
            ["noforgotten"] = "--calls x@0,e@0!,g@0:2 --coordinators 1 --attempts 2 --rounds 1 --refreshes 0 --with drop",
            ["rewriteold"] = "--calls p@0,x@0,g@0:2 --coordinators 1 --rounds 1 --refreshes 0 --with drop,other",
        };

    /// <summary>
    /// Returns the scopes with the given names. An empty list selects <see cref="Small"/>, and the name <c>large</c> selects all
    /// of <see cref="Large"/>.
    /// </summary>
    /// <exception cref="ArgumentException">No scope has one of the given names.</exception>
    public static IReadOnlyList<NamedScope> Resolve(IReadOnlyList<string> names)
    {
        NamedScope[] all = [.. Small, .. Large];
        if (names.Count == 0)
            return Small;
        return [.. names.SelectMany(n => n == "large" ? Large : [all.FirstOrDefault(s => s.Name == n) ?? throw CreateUnknownScopeError(n)])];

        ArgumentException CreateUnknownScopeError(string name) =>
            new($"Unknown scope '{name}'. Valid names: {string.Join(", ", all.Select(s => s.Name))}, large.");
    }
}
