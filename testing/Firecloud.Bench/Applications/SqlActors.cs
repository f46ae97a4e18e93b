using Akka.Hosting;
using Akka.Persistence.Sql;

namespace Firecloud.Bench.Applications;

/// <summary>Persistent actors that use Akka.Persistence.Sql with its default settings.</summary>
internal sealed class SqlActors(PostgresServers postgres) : PersistentActors(akka => AddPlugin(akka, postgres.ConnectionString))
{
    // Query the table directly, because an Akka read journal would keep polling the database during later runs.
    protected override async Task<long> CountTaggedAsync(string tag) =>
        (long)(await postgres.QueryAsync($"SELECT count(*) FROM tags WHERE tag = '{tag}'"))!;

    // The query planner needs statistics, which autovacuum would collect only after up to a minute.
    protected override Task OnPreloadedAsync() => postgres.QueryAsync("VACUUM ANALYZE");

    private static void AddPlugin(AkkaConfigurationBuilder akka, string connectionString)
    {
        foreach (var store in (string[])["journal", "snapshot-store"])
        {
            var hocon = $$"""
                akka.persistence.{{store}} {
                  plugin = "akka.persistence.{{store}}.sql"
                  sql.connection-string = "{{connectionString}}"
                  sql.provider-name = "{{LinqToDB.ProviderName.PostgreSQL15}}"
                }
                """;
            akka.AddHocon(hocon, HoconAddMode.Prepend);
        }
        akka.AddHocon(SqlPersistence.DefaultConfiguration, HoconAddMode.Append);
    }
}
