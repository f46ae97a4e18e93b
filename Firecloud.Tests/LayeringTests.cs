using System.Collections.Concurrent;
using System.Text.RegularExpressions;
using ArchUnitNET.Loader;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests;

/// <summary>Compares the dependencies of every product project with the layers in docs/internals/source-layout.md.</summary>
public sealed partial class LayeringTests
{
    private const string Document = "docs/internals/source-layout.md";

    // The folder name that source-layout.md uses for the root directory of a project.
    private const string RootFolder = ".";

    private const string ModelNamespace = "Firecloud.Protocol.Model";

    private static readonly string[] DocumentLines = File.ReadAllLines(Path.Combine(Command.Root, Document));

    // The dependencies are cached because analyzing an assembly is the only slow step.
    private static readonly ConcurrentDictionary<string, List<FolderDependency>> DependenciesByProject = new();

    // The files whose namespace does not follow their folder.
    private static readonly Dictionary<string, string> ExceptionalNamespaces = new()
    {
        // Top-level statements cannot be in a namespace.
        ["Firecloud.Host/Program.cs"] = "",
        // By convention, extension methods of IServiceCollection are in the namespace of that interface.
        ["Firecloud.Extensions/FirecloudServices.cs"] = "Microsoft.Extensions.DependencyInjection",
        // By Aspire convention, resources and their extension methods are in Aspire's own namespaces.
        ["Firecloud.Aspire.Hosting/FirecloudBuilderExtensions.cs"] = "Aspire.Hosting",
        ["Firecloud.Aspire.Hosting/FirecloudResource.cs"] = "Aspire.Hosting.ApplicationModel",
        // Applications need only one using directive for the extension methods of Akka.Hosting.
        ["Firecloud.Akka.Persistence/FirecloudPersistenceHosting.cs"] = "Firecloud.Hosting",
    };

    public static TheoryData<string> Projects => new(ProductProject.All.Select(project => project.Name));

    [Fact]
    public void Projects_reference_only_the_lower_layers_that_the_documentation_allows()
    {
        var rows = ReadTable("## Project dependencies");
        var order = rows.ConvertAll(row => row.Name);
        var names = ProductProject.All.Select(project => project.Name).ToList();
        Assert.Equal(names.Order(StringComparer.Ordinal), order.Order(StringComparer.Ordinal));
        foreach (var (name, allowed) in rows)
        {
            foreach (var used in allowed)
                Assert.True(order.IndexOf(used) > order.IndexOf(name), $"{Document} must list {used} below {name}.");

            // The assembly's references include the projects that it uses through a transitive project reference.
            var project = ProductProject.Get(name);
            var referenced = project.HasAssembly ? project.LoadAssembly().GetReferencedAssemblies() : [];
            foreach (var used in project.ProjectReferences.Union(names.Where(n => referenced.Any(a => a.Name == n))))
                Assert.True(allowed.Contains(used), $"{name} uses {used}, which {Document} does not allow.");
        }
    }

    // If every dependency points to a folder that is listed later, the folders cannot form a cycle.
    [Theory, MemberData(nameof(Projects))]
    [Trait("Category", "Extended")]
    public void Source_folders_depend_only_on_folders_in_lower_layers(string name)
    {
        var folders = ProductProject.Get(name).SourceFiles.Select(GetFolder).ToHashSet();
        if (folders.Count == 1)
            return;
        var order = ReadTable($"### {name}").ConvertAll(row => row.Name);
        Assert.True(
            folders.SetEquals(order),
            $"The section {name} of {Document} must list exactly these folders: {string.Join(", ", folders)}."
        );
        // In the documented layer table, a folder and its subfolders must be adjacent, or they could hide a dependency cycle.
        foreach (var parent in order.Select(GetFolder).Where(parent => parent != RootFolder).Distinct())
        {
            bool IsInside(string folder) => $"{folder}/".StartsWith($"{parent}/", StringComparison.Ordinal);
            Assert.True(
                order.FindLastIndex(IsInside) - order.FindIndex(IsInside) + 1 == order.Count(IsInside),
                $"{Document} must list the folders of {name}/{parent} together."
            );
        }
        var dependencies = GetDependencies(name);
        Assert.NotEmpty(dependencies);
        var upward = dependencies.Where(d => order.IndexOf(d.To) < order.IndexOf(d.From)).Select(d => d.Description).ToList();
        Assert.True(
            upward.Count == 0,
            $"These types use a folder that {Document} lists above their own. Move the shared code into a lower folder, "
                + $"or inject the dependency from the higher folder.\n{string.Join('\n', upward)}"
        );
    }

    // The layer order alone would allow a node's actors to depend on each other, so the document lists each allowed dependency
    // explicitly.
    [Fact, Trait("Category", "Extended")]
    public void Folders_of_Firecloud_Actors_have_exactly_the_documented_dependencies()
    {
        var dependencies = GetDependencies("Firecloud.Actors");
        foreach (var (folder, allowed) in ReadTable("### Firecloud.Actors"))
        {
            foreach (var used in allowed)
            {
                Assert.True(
                    dependencies.Exists(d => d.From == folder && d.To == used),
                    $"{Document} lists a dependency of {folder}/ on {used}/ that does not exist in the code."
                );
            }
            foreach (var (_, to, description) in dependencies.Where(d => d.From == folder))
                Assert.True(allowed.Contains(to), $"{description}, but {Document} does not allow {folder}/ to depend on {to}/.");
        }
    }

    // The execution layer accounts for each command's processor time and memory, so that a handler cannot forget to do so.
    [Fact]
    public void Command_handlers_leave_resource_accounting_and_batching_to_the_execution_layer()
    {
        var project = ProductProject.Get("Firecloud.Server");
        var handlers = project.SourceFiles.Where(file => file.StartsWith("Resp/Commands/", StringComparison.Ordinal)).ToList();
        Assert.NotEmpty(handlers);
        Assert.All(handlers, file => Assert.DoesNotMatch(@"\.(Account|Batch|Work)\b", project.ReadFile(file)));
    }

    // The public client copies every key and value, which a server does not need because it owns its arrays.
    [Fact]
    public void Server_does_not_use_the_public_client()
    {
        var project = ProductProject.Get("Firecloud.Server");
        Assert.All(project.SourceFiles, file => Assert.DoesNotMatch(@"\bI?FirecloudClient\b", project.ReadFile(file)));
    }

    [Theory, MemberData(nameof(Projects))]
    public void Namespaces_follow_folders(string name)
    {
        var project = ProductProject.Get(name);
        foreach (var file in project.SourceFiles)
        {
            var expected = ExceptionalNamespaces.GetValueOrDefault($"{name}/{file}")
                ?? string.Join('.', file.Split('/')[..^1].Prepend(project.RootNamespace));
            if (expected.StartsWith($"{ModelNamespace}.", StringComparison.Ordinal))
                expected = ModelNamespace;
            var source = project.ReadFile(file);
            var declared = NamespaceDeclaration().Match(source).Groups[1].Value;
            // Applications need only one using directive for the client's public types.
            if (name == "Firecloud.Client" && declared == name && source.Contains("\npublic ", StringComparison.Ordinal))
                continue;
            Assert.True(declared == expected, $"{name}/{file} must declare the namespace '{expected}', not '{declared}'.");
        }
    }

    private static List<FolderDependency> GetDependencies(string name) =>
        DependenciesByProject.GetOrAdd(name, n => FindDependencies(ProductProject.Get(n)));

    private static List<FolderDependency> FindDependencies(ProductProject project)
    {
        var folders = new Dictionary<string, string>();
        foreach (var file in project.SourceFiles)
        {
            var text = project.ReadFile(file);
            var declared = NamespaceDeclaration().Match(text).Groups[1].Value;
            foreach (Match type in TypeDeclaration().Matches(text))
                folders[$"{declared}.{type.Groups["name"].Value}"] = GetFolder(file);
        }
        var dependencies =
            from type in new ArchLoader().WithoutArchitectureCache().LoadAssembly(project.LoadAssembly()).Build().Types
            let source = FindFolder(type.FullName)
            from used in type.Dependencies.Select(d => d.Target)
            // Skip generic parameters, because they produce false dependencies. ArchUnitNET treats every "T[]" as belonging to
            // the first generic method that declares a type parameter with that name.
            where !used.IsGenericParameter && !used.FullName.Contains("+<", StringComparison.Ordinal)
            let target = FindFolder(used.FullName)
            where source is not null && target is not null && target != source
            select new FolderDependency(source, target, $"{type.FullName} uses {used.FullName}");
        return [.. dependencies.Distinct()];

        // A nested, generic or array type belongs to the folder of the type with which its name starts.
        string? FindFolder(string typeName) => folders.GetValueOrDefault(typeName.Split('+', '/', '`', '<', '[', '&')[0]);
    }

    private static string GetFolder(string path) => path.LastIndexOf('/') is >= 0 and var end ? path[..end] : RootFolder;

    // Reads the table below a heading. Each row yields the name in its first cell and the names in its second cell.
    private static List<(string Name, string[] Uses)> ReadTable(string heading) =>
        [
            .. DocumentLines
                .SkipWhile(line => line != heading)
                .Skip(1)
                .TakeWhile(line => !line.StartsWith('#'))
                .Where(line => line.StartsWith("| `", StringComparison.Ordinal))
                .Select(line => line.Split('|'))
                .Select(cells => (ReadNames(cells[1]).Single(), ReadNames(cells[2]))),
        ];

    private static string[] ReadNames(string cell) => [.. QuotedName().Matches(cell).Select(m => m.Groups[1].Value)];

    [GeneratedRegex(@"`([\w./]+?)/?`")]
    private static partial Regex QuotedName();

    [GeneratedRegex(@"^namespace ([\w.]+)", RegexOptions.Multiline)]
    private static partial Regex NamespaceDeclaration();

    [GeneratedRegex(
        @"^(?:public|internal) (?:[a-z]+ )*(?:(?:class|struct|record|interface|enum) (?<name>[A-Z]\w*)|delegate .*? (?<name>\w+)[<(])",
        RegexOptions.Multiline
    )]
    private static partial Regex TypeDeclaration();

    private sealed record FolderDependency(string From, string To, string Description);
}
