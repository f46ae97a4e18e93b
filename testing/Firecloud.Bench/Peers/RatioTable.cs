using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;

namespace Firecloud.Bench.Peers;

/// <summary>A Firecloud configuration and the other store that it is compared with.</summary>
internal sealed record Pairing(string Title, Contender Ours, Contender Theirs);

/// <summary>Builds the tables of a comparison report.</summary>
internal static class RatioTable
{
    public static readonly Pairing[] Pairings =
    [
        new("library : etcd", Contender.DiskLibrary, Contender.Etcd),
        new("RESP : etcd", Contender.DiskResp, Contender.Etcd),
        new("RESP : Redis synced, WAIT 2", Contender.DiskResp, Contender.RedisSynced),
        new("in memory, RESP : Redis asynchronous", Contender.MemoryResp, Contender.RedisAsync),
        new("in memory, library : NATS KV", Contender.MemoryLibrary, Contender.Nats),
        new("in memory, RESP : Garnet", Contender.MemoryResp, Contender.Garnet),
    ];

    /// <summary>
    /// Builds a table with the ratio of Firecloud's metric to the other store's metric, for each workload that both stores ran.
    /// </summary>
    public static Table Relative(IReadOnlyList<Result> results, Func<Measurement, double> metric)
    {
        Pairing[] shown =
        [
            .. Pairings.Where(p => results.Any(r => r.Contender == p.Ours) && results.Any(r => r.Contender == p.Theirs)),
        ];
        var table = new Table(["", .. shown.Select(p => p.Title)]);
        foreach (var workload in Workloads(results))
            table.Add([Describe(workload), .. shown.Select(p => Cell(results, workload, p, metric))]);
        return table;
    }

    /// <summary>Builds a table with the absolute value of a metric for each store and workload.</summary>
    public static Table Absolute(IReadOnlyList<Result> results, Func<Result, string> format)
    {
        Contender[] contenders = [.. Contender.All.Where(c => results.Any(r => r.Contender == c))];
        var table = new Table(["", .. contenders.Select(c => c.Title)]);
        foreach (var workload in Workloads(results))
        {
            table.Add([
                Describe(workload),
                .. contenders.Select(c => Find(results, workload, c) is { } result ? format(result) : ""),
            ]);
        }
        return table;
    }

    /// <summary>Returns a human-readable description of a workload.</summary>
    public static string Describe(Workload w)
    {
        var name = string.Create(CultureInfo.InvariantCulture, $"{w.Mix}, {w.Clients} client{(w.Clients > 1 ? "s" : "")}");
        if (w.Depth > 1)
            name += string.Create(CultureInfo.InvariantCulture, $", pipeline depth {w.Depth}");
        if (w.Bytes != new Workload().Bytes)
            name += string.Create(CultureInfo.InvariantCulture, $", {w.Bytes:n0} B");
        if (w.Skew > 0)
            name += string.Create(CultureInfo.InvariantCulture, $", Zipf {w.Skew}");
        if (w.Rate > 0)
            name += string.Create(CultureInfo.InvariantCulture, $", fixed rate {w.Rate:n0}/s");
        return name;
    }

    private static IEnumerable<Workload> Workloads(IEnumerable<Result> results) => results.Select(r => r.Workload).Distinct();

    private static string Cell(
        IReadOnlyList<Result> results,
        Workload workload,
        Pairing pairing,
        Func<Measurement, double> metric
    )
    {
        if (Find(results, workload, pairing.Ours) is not { } ours || Find(results, workload, pairing.Theirs) is not { } theirs)
            return "";
        var (numerator, denominator) = (metric(ours.Median), metric(theirs.Median));
        return denominator > 0 ? (numerator / denominator).ToString("f2", CultureInfo.InvariantCulture) : "";
    }

    private static Result? Find(IEnumerable<Result> results, Workload workload, Contender contender) =>
        results.FirstOrDefault(r => r.Workload == workload && r.Contender == contender);
}
