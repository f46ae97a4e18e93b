namespace Aspire.Hosting.ApplicationModel;

/// <summary>A Firecloud cluster. Its environment variables apply to each of its nodes, which are its child resources.</summary>
public sealed class FirecloudResource : Resource, IResourceWithConnectionString, IResourceWithEnvironment
{
    internal FirecloudResource(string name)
        : base(name) { }

    /// <summary>Gets the connection string for Redis clients, in the format of StackExchange.Redis.</summary>
    public ReferenceExpression ConnectionStringExpression { get; internal set; } = ReferenceExpression.Empty;

    /// <summary>Gets the connection string for Firecloud's .NET client.</summary>
    public ReferenceExpression ClientConnectionStringExpression { get; internal set; } = ReferenceExpression.Empty;

    /// <summary>Gets or sets the directory that contains the data of all nodes, or null if the data is in memory.</summary>
    internal string? DataDirectory { get; set; }

    /// <summary>Gets the properties that Aspire injects for applications in other languages.</summary>
    internal Dictionary<string, ReferenceExpression> ConnectionProperties { get; } = [];

    IEnumerable<KeyValuePair<string, ReferenceExpression>> IResourceWithConnectionString.GetConnectionProperties() =>
        ConnectionProperties;
}
