AWSTemplateFormatVersion: '2010-09-09'
Description: as older tools write it
Parameters:
  Size: {Type: String, Default: small, AllowedValues: [small, large], ConstraintDescription: one of two}
  Ports: {Type: CommaDelimitedList, Default: '80,443'}
  Password: {Type: String, NoEcho: 'true', Default: hunter2, MinLength: '4'}
Mappings:
  Images: {small: {image: tiny, count: '1'}, large: {image: huge, count: '8'}}
Conditions:
  Spare: {'Fn::Equals': [{Ref: Size}, large]}
Resources:
  Web:
    Type: Test::Server
    Metadata: {first: {'Fn::Select': [0, {Ref: Ports}]}, address: {'Fn::GetAtt': [Db, address]}}
    DeletionPolicy: Retain
    Properties:
      image: {'Fn::FindInMap': [Images, {Ref: Size}, image]}
      count: {'Fn::FindInMap': [Images, small, count]}
      environment:
        DB: {'Fn::Join': [':', [{'Fn::GetAtt': [Db, address]}, {'Fn::Select': ['1', {Ref: Ports}]}]]}
        STACK: {Ref: 'AWS::StackName'}
        LOGIN: {'Fn::Base64': {'Fn::Replace': [{PW: {Ref: Password}}, 'user:PW']}}
  Db:
    Type: Test::Server
    Properties: {image: {'Fn::If': [Spare, a, b]}}
  Other:
    Type: Test::Server
    Condition: Spare
    DependsOn: Db
Outputs:
  Url: {Description: where it is, Value: {'Fn::GetAtt': [Web, address]}}
